package orders

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"highwater"
)

func TestOrderIsConsumed(t *testing.T) {
	broker := highwater.Start(t, highwater.Options{Topics: []string{"orders:3"}, Strict: true})
	broker.Produce("orders", highwater.NewRecord{Value: []byte("hello")})
	client, err := kgo.NewClient(kgo.SeedBrokers(broker.Seeds...), kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	client.CommitRecords(t.Context(), client.PollFetches(t.Context()).Records()...)
	broker.WaitUntilConsumed("billing", "orders", 1, time.Minute)
}
