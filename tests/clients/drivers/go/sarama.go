package main

import (
	"context"
	"errors"
	"time"

	"github.com/IBM/sarama"
)

// saramaGo is IBM/sarama.
type saramaGo struct{}

func (saramaGo) config() *sarama.Config {
	config := sarama.NewConfig()
	config.Version = sarama.V3_6_0_0
	secureSarama(config)
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Consumer.Offsets.AutoCommit.Enable = false
	config.Consumer.Group.Session.Timeout = 10 * time.Second
	config.Consumer.Group.Heartbeat.Interval = 500 * time.Millisecond
	config.Consumer.Return.Errors = false
	if readCommitted {
		config.Consumer.IsolationLevel = sarama.ReadCommitted
	}
	return config
}

func (library saramaGo) produce(bootstrap, topic, codec string, idempotent bool, records []record) error {
	config := library.config()
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Return.Successes = true
	config.Producer.Compression = map[string]sarama.CompressionCodec{
		"none": sarama.CompressionNone, "gzip": sarama.CompressionGZIP, "snappy": sarama.CompressionSnappy,
		"lz4": sarama.CompressionLZ4, "zstd": sarama.CompressionZSTD,
	}[codec]
	config.Producer.Idempotent = idempotent
	// Without idempotence too: one request in flight keeps the order.
	config.Net.MaxOpenRequests = 1
	producer, err := sarama.NewSyncProducer([]string{bootstrap}, config)
	if err != nil {
		return err
	}
	defer producer.Close()
	var batch []*sarama.ProducerMessage
	for _, r := range records {
		sent := &sarama.ProducerMessage{Topic: topic, Timestamp: time.UnixMilli(r.Timestamp), Value: sarama.ByteEncoder(r.Value)}
		if r.Key != nil {
			sent.Key = sarama.ByteEncoder(r.Key)
		}
		for _, h := range r.Headers {
			sent.Headers = append(sent.Headers, sarama.RecordHeader{Key: []byte(h.name), Value: h.value})
		}
		batch = append(batch, sent)
	}
	return producer.SendMessages(batch)
}

func saySarama(message *sarama.ConsumerMessage) {
	line := record{
		Partition: message.Partition, Offset: message.Offset, Key: message.Key, Value: message.Value, Timestamp: message.Timestamp.UnixMilli(),
	}
	for _, h := range message.Headers {
		line.Headers = append(line.Headers, header{string(h.Key), h.Value})
	}
	sayRecord(line)
}

// saramaMember handles the sessions of one member.
type saramaMember struct {
	topic   string
	owned   *owned
	commits chan struct{}
}

func (m *saramaMember) Setup(session sarama.ConsumerGroupSession) error {
	m.owned.change(session.Claims()[m.topic], nil)
	go func() {
		for {
			select {
			case <-session.Context().Done():
				return
			case <-m.commits:
				session.Commit()
				sayCommitted()
			}
		}
	}()
	return nil
}

func (m *saramaMember) Cleanup(session sarama.ConsumerGroupSession) error {
	session.Commit()
	m.owned.change(nil, session.Claims()[m.topic])
	return nil
}

func (m *saramaMember) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		saySarama(message)
		session.MarkMessage(message, "")
	}
	return nil
}

func (library saramaGo) member(bootstrap, topic, group string, commands <-chan string) error {
	client, err := sarama.NewConsumerGroup([]string{bootstrap}, group, library.config())
	if err != nil {
		return err
	}
	handler := &saramaMember{topic: topic, owned: newOwned(), commits: make(chan struct{}, 1)}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		for ctx.Err() == nil {
			if err := client.Consume(ctx, []string{topic}, handler); err != nil {
				done <- err
				return
			}
		}
		done <- nil
	}()
	for {
		select {
		case err := <-done:
			cancel()
			return err
		case command := <-commands:
			if command == "commit" {
				handler.commits <- struct{}{}
				continue
			}
			cancel()
			// During a rebalance, Consume returns the cancellation as its error.
			if err := <-done; err != nil && !errors.Is(err, context.Canceled) {
				return err
			}
			return client.Close()
		}
	}
}

func (library saramaGo) seek(bootstrap, topic string, partition int32, timeMs int64, count int) (bool, error) {
	client, err := sarama.NewClient([]string{bootstrap}, library.config())
	if err != nil {
		return false, err
	}
	defer client.Close()
	offset, err := client.GetOffset(topic, partition, timeMs)
	if err != nil || offset < 0 {
		return false, err
	}
	consumer, err := sarama.NewConsumerFromClient(client)
	if err != nil {
		return false, err
	}
	claim, err := consumer.ConsumePartition(topic, partition, offset)
	if err != nil {
		return false, err
	}
	for ; count > 0; count-- {
		saySarama(<-claim.Messages())
	}
	return true, claim.Close()
}

// saramaCopier is also the handler of its group's sessions.
type saramaCopier struct {
	producer      sarama.SyncProducer
	members       sarama.ConsumerGroup
	target, group string
	polled        chan saramaPolled
}

type saramaPolled struct {
	message *sarama.ConsumerMessage
	session sarama.ConsumerGroupSession
}

func (library saramaGo) copier(bootstrap, source, target, group, transactionalID string) (copier, error) {
	config := library.config()
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Return.Successes = true
	config.Producer.Idempotent = true
	config.Producer.Transaction.ID = transactionalID
	config.Producer.Partitioner = sarama.NewManualPartitioner
	config.Net.MaxOpenRequests = 1
	producer, err := sarama.NewSyncProducer([]string{bootstrap}, config)
	if err != nil {
		return nil, err
	}
	members, err := sarama.NewConsumerGroup([]string{bootstrap}, group, library.config())
	if err != nil {
		return nil, err
	}
	c := saramaCopier{producer, members, target, group, make(chan saramaPolled)}
	go func() {
		for {
			if err := members.Consume(context.Background(), []string{source}, c); err == sarama.ErrClosedConsumerGroup {
				return
			} else if err != nil {
				panic(err)
			}
		}
	}()
	return c, nil
}

func (saramaCopier) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (saramaCopier) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (c saramaCopier) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		select {
		case c.polled <- saramaPolled{message, session}:
		case <-session.Context().Done():
			return nil
		}
	}
	return nil
}

func (c saramaCopier) copy(count int) error {
	if err := c.producer.BeginTxn(); err != nil {
		return err
	}
	var batch []*sarama.ProducerMessage
	last := map[int32]saramaPolled{}
	for range count {
		polled := <-c.polled
		message := polled.message
		saySarama(message)
		batch = append(batch, &sarama.ProducerMessage{
			Topic: c.target, Partition: message.Partition, Key: sarama.ByteEncoder(message.Key), Value: sarama.ByteEncoder(message.Value),
		})
		last[message.Partition] = polled
	}
	if err := c.producer.SendMessages(batch); err != nil {
		return err
	}
	for _, polled := range last {
		member := sarama.NewConsumerGroupMetadataFromSession(polled.session, c.group, nil)
		if err := c.producer.AddMessageToTxnWithGroupMetadata(polled.message, member, nil); err != nil {
			return err
		}
	}
	return nil
}

func (c saramaCopier) end(commit bool) error {
	if commit {
		return c.producer.CommitTxn()
	}
	return c.producer.AbortTxn()
}

func (c saramaCopier) close() error { return errors.Join(c.members.Close(), c.producer.Close()) }
