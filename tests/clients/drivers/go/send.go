package main

import (
	"bufio"
	"context"
	"os"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
)

// A sending library also has the command `send`.
type sending interface {
	sender(bootstrap, topic string) func(value string) error
}

func sendLines(send func(value string) error) error {
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		failure := ""
		if err := send(lines.Text()); err != nil {
			failure = err.Error()
		}
		say(map[string]string{"error": failure})
	}
	return lines.Err()
}

func (franzGo) sender(bootstrap, topic string) func(value string) error {
	// Each retry waits for new metadata, by default for five seconds.
	client := must(kgo.NewClient(append(secureFranz(), kgo.SeedBrokers(bootstrap), kgo.RecordRetries(3), kgo.MetadataMinAge(100*time.Millisecond))...))
	return func(value string) error {
		return client.ProduceSync(context.Background(), &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr()
	}
}

func (library saramaGo) sender(bootstrap, topic string) func(value string) error {
	config := library.config()
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Return.Successes = true
	config.Producer.Idempotent = true
	config.Producer.Retry.Max = 3
	config.Net.MaxOpenRequests = 1
	producer := must(sarama.NewSyncProducer([]string{bootstrap}, config))
	return func(value string) error {
		_, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder(value)})
		return err
	}
}
