package main

import (
	"context"
	"fmt"
	"os"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
)

const releaseEvery = 10

// ackOutcomes says for each partition whether all acknowledgements since the last take succeeded.
type ackOutcomes struct {
	sync.Mutex
	succeeded map[int32]bool
}

func (o *ackOutcomes) add(_ *kgo.Client, results kgo.ShareAckResults) {
	o.Lock()
	defer o.Unlock()
	for _, result := range results {
		earlier, known := o.succeeded[result.Partition]
		o.succeeded[result.Partition] = result.Err == nil && (earlier || !known)
	}
}

func (o *ackOutcomes) take() map[int32]bool {
	o.Lock()
	defer o.Unlock()
	taken := o.succeeded
	o.succeeded = map[int32]bool{}
	return taken
}

// share is a worker for the suite share-groups: BOOTSTRAP TOPIC GROUP.
func share(arguments []string) {
	outcomes := &ackOutcomes{succeeded: map[int32]bool{}}
	// The strict limit also turns prefetching off, so a record is reported when it is delivered.
	client, err := kgo.NewClient(
		kgo.SeedBrokers(arguments[0]), kgo.ConsumeTopics(arguments[1]), kgo.ShareGroup(arguments[2]),
		kgo.ShareMaxRecords(50), kgo.ShareMaxRecordsStrict(), kgo.ShareAckCallback(outcomes.add),
	)
	if err != nil {
		panic(err)
	}
	for {
		fetches := client.PollFetches(context.Background())
		fetches.EachError(func(_ string, _ int32, err error) { fmt.Fprintln(os.Stderr, err) })
		accepted := acknowledge(fetches.Records())
		if err := client.FlushAcks(context.Background()); err != nil {
			panic(err)
		}
		succeeded := outcomes.take()
		for _, record := range accepted {
			if succeeded[record.Partition] {
				reportShared("confirmed", record)
			}
		}
	}
}

// acknowledge releases or accepts each record, and returns the accepted ones.
func acknowledge(records []*kgo.Record) (accepted []*kgo.Record) {
	for _, record := range records {
		if record.Offset%releaseEvery == 0 && record.DeliveryCount() == 1 {
			reportShared("released", record)
			record.Ack(kgo.AckRelease)
		} else {
			reportShared("processed", record)
			record.Ack(kgo.AckAccept)
			accepted = append(accepted, record)
		}
	}
	return accepted
}

func reportShared(event string, record *kgo.Record) {
	fmt.Printf("%s franz-go %d %d %s\n", event, record.Partition, record.Offset, record.Value)
}
