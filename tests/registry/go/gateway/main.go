// An API gateway that records each request for billing, as the requirement of `usage-events` describes it: recording never waits,
// events gather in a buffer of 1,000, a batch leaves with 100 events or after 500 ms, and what is left leaves at the end.
//
//	gateway BOOTSTRAP TOPIC REQUESTS MALFORMED_EVERY [SETTING=VALUE...]
//
// Prints one line of JSON: the ids of the requests whose events fit, and of those that do not.
package main

import (
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/confluentinc/confluent-kafka-go/v2/kafka"
)

// UsageEvent is one request.
type UsageEvent struct {
	RequestID      string    `json:"request_id"`
	OrganizationID string    `json:"organization_id"`
	APIKeyID       string    `json:"api_key_id"`
	Endpoint       string    `json:"endpoint"`
	Method         string    `json:"method"`
	StatusCode     any       `json:"status_code"`
	ResponseTimeMs int64     `json:"response_time_ms"`
	Timestamp      time.Time `json:"timestamp"`
	Billable       bool      `json:"billable"`
}

const (
	bufferEvents = 1000
	batchEvents  = 100
	flushEvery   = 500 * time.Millisecond
)

func must[T any](value T, err error) T {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	return value
}

// Sends what gathers, until the buffer is closed and empty.
func send(producer *kafka.Producer, topic string, buffer <-chan UsageEvent, done chan<- struct{}) {
	defer close(done)
	ticker := time.NewTicker(flushEvery)
	defer ticker.Stop()
	var batch []UsageEvent
	flush := func() {
		for _, event := range batch {
			message := &kafka.Message{
				TopicPartition: kafka.TopicPartition{Topic: &topic, Partition: kafka.PartitionAny},
				Key:            []byte(event.OrganizationID),
				Value:          must(json.Marshal(event)),
			}
			must(0, producer.Produce(message, nil))
		}
		batch = batch[:0]
	}
	for {
		select {
		case event, isOpen := <-buffer:
			if !isOpen {
				flush()
				return
			}
			if batch = append(batch, event); len(batch) >= batchEvents {
				flush()
			}
		case <-ticker.C:
			flush()
		}
	}
}

func main() {
	topic, requests, malformedEvery := os.Args[2], must(strconv.Atoi(os.Args[3])), must(strconv.Atoi(os.Args[4]))
	settings := kafka.ConfigMap{
		"bootstrap.servers": os.Args[1], "client.id": "gateway", "compression.type": "snappy", "enable.idempotence": true,
	}
	for _, setting := range os.Args[5:] {
		must(0, settings.Set(setting))
	}
	producer := must(kafka.NewProducer(&settings))
	failed := 0
	go func() {
		for event := range producer.Events() {
			if message, isMessage := event.(*kafka.Message); isMessage && message.TopicPartition.Error != nil {
				failed++
				fmt.Fprintln(os.Stderr, message.TopicPartition.Error)
			}
		}
	}()
	buffer, done := make(chan UsageEvent, bufferEvents), make(chan struct{})
	go send(producer, topic, buffer, done)

	report := struct {
		Good      []string `json:"good"`
		Malformed []string `json:"malformed"`
		Billable  int      `json:"billable"`
		Dropped   int      `json:"dropped"`
		Failed    int      `json:"failed"`
	}{}
	for number := range requests {
		status := []int{200, 201, 404, 429, 503}[number%5]
		event := UsageEvent{
			RequestID: fmt.Sprintf("request-%06d", number), OrganizationID: fmt.Sprintf("org-%d", number%17), APIKeyID: "key",
			Endpoint: "/api/users", Method: "GET", StatusCode: status, ResponseTimeMs: int64(number % 90),
			// The fault of a server is not paid for by its clients.
			Timestamp: time.Now().UTC(), Billable: status < 500,
		}
		isMalformed := number%malformedEvery == malformedEvery-1
		if isMalformed {
			event.StatusCode = strconv.Itoa(status)
		}
		select {
		case buffer <- event:
		default:
			report.Dropped++
		}
		if isMalformed {
			report.Malformed = append(report.Malformed, event.RequestID)
		} else {
			report.Good = append(report.Good, event.RequestID)
			if event.Billable {
				report.Billable++
			}
		}
		time.Sleep(time.Millisecond)
	}
	close(buffer)
	<-done
	for producer.Flush(60_000) > 0 {
	}
	report.Failed = failed
	fmt.Println(string(must(json.Marshal(report))))
}
