package main

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func (franzGo) share(bootstrap, topic, group string, count int) error {
	client, err := kgo.NewClient(append(secureFranz(),
		kgo.SeedBrokers(bootstrap), kgo.ShareGroup(group), kgo.ConsumeTopics(topic), kgo.FetchMaxWait(100*time.Millisecond),
		kgo.ShareMaxRecords(7), kgo.ShareMaxRecordsStrict(),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) { must(0, results.Error()) }),
	)...)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx := context.Background()
	statuses := map[string]kgo.AckStatus{"accept": kgo.AckAccept, "release": kgo.AckRelease, "reject": kgo.AckReject, "renew": kgo.AckRenew}
	for count > 0 {
		fetches := client.PollFetches(ctx)
		for _, r := range must(fetches.Records(), fetches.Err()) {
			count--
			say([]int64{int64(r.Partition), r.Offset, int64(r.DeliveryCount())})
			r.Ack(statuses[string(r.Value)])
			if string(r.Value) == "renew" {
				must(0, client.FlushAcks(ctx))
				r.Ack(kgo.AckAccept)
			}
		}
	}
	return client.FlushAcks(ctx)
}
