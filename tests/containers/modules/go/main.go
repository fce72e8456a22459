// Testcontainers for Go: takes an image, and prints the record that it has produced and consumed.
package main

import (
	"context"
	"fmt"
	"os"

	"github.com/testcontainers/testcontainers-go/modules/kafka"
	"github.com/twmb/franz-go/pkg/kgo"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	ctx := context.Background()
	container := must(kafka.Run(ctx, os.Args[1], kafka.WithClusterID("test-cluster")))
	defer container.Terminate(ctx)
	client := must(kgo.NewClient(kgo.SeedBrokers(must(container.Brokers(ctx))...), kgo.AllowAutoTopicCreation(), kgo.ConsumeTopics("orders")))
	defer client.Close()
	must(client.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: []byte("through Testcontainers")}).First())
	client.PollFetches(ctx).EachRecord(func(record *kgo.Record) { fmt.Println(string(record.Value)) })
}
