package highwater

import "time"

// A NewRecord is for [Broker.Produce]. A nil key or value is null.
type NewRecord struct {
	Key     []byte   `json:"key,omitzero"`
	Value   []byte   `json:"value,omitzero"`
	Headers []Header `json:"headers"`
	// Partition is by default where Java's client puts the key, and 0 without a key.
	Partition *int `json:"partition"`
	// Timestamp is in milliseconds since the epoch. 0 stands for the broker's time.
	Timestamp int64 `json:"timestamp,omitzero"`
}

// A Header belongs to a record. A nil value is null.
type Header struct {
	Name  string `json:"name"`
	Value []byte `json:"value,omitzero"`
}

// A Position tells where a record is.
type Position struct {
	Partition int   `json:"partition"`
	Offset    int64 `json:"offset"`
}

// A Record is one that [Broker.Records] has read.
type Record struct {
	Position
	Timestamp int64    `json:"timestamp"`
	Key       []byte   `json:"key"`
	Value     []byte   `json:"value"`
	Headers   []Header `json:"headers"`
}

// Produce writes records. No fault disturbs this.
func (b *Broker) Produce(topic string, records ...NewRecord) []Position {
	b.t.Helper()
	body := object{"topic": topic, "records": records, "encoding": "base64"}
	return call[[]Position](b, "POST", "/records", body)
}

// Records waits for at least count committed records, and returns all by partition and offset.
func (b *Broker) Records(topic string, count int, timeout time.Duration) []Record {
	b.t.Helper()
	fields := object{"topic": topic, "count": count, "encoding": "base64"}
	return wait[[]Record](b, "records", fields, timeout)
}
