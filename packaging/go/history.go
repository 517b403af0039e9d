package highwater

import "net/url"

// A Report tells which acknowledged records each group has skipped or got again.
type Report struct {
	// Lost is the sum of Skipped and CommittedUndelivered over all groups.
	Lost int `json:"lost"`
	// StrictFailure says why Strict fails the test, or is empty.
	StrictFailure string `json:"strict_failure"`
	// Text is the printed form.
	Text     string        `json:"text"`
	Groups   []GroupReport `json:"groups"`
	Findings []Finding     `json:"findings"`
	// Chaos is nil without chaos.
	Chaos *ChaosReport `json:"chaos"`
}

// A GroupReport counts what one group has done with the records of one topic.
type GroupReport struct {
	Group                string   `json:"group"`
	Topic                string   `json:"topic"`
	Acknowledged         int      `json:"acknowledged"`
	Delivered            int      `json:"delivered"`
	Repeated             int      `json:"repeated"`
	Skipped              int      `json:"skipped"`
	CommittedUndelivered int      `json:"committed_undelivered"`
	Causes               []string `json:"causes"`
}

// A Finding is something else that can lose or repeat records.
type Finding struct {
	Kind    string `json:"kind"`
	Count   int    `json:"count"`
	Message string `json:"message"`
}

// A ChaosReport has the JSON of the faults that chaos has injected.
type ChaosReport struct {
	Seed   uint64           `json:"seed"`
	Count  int              `json:"count"`
	Faults []map[string]any `json:"faults"`
}

// A RequestFilter selects requests. The zero value selects all.
type RequestFilter struct {
	API, ClientID, Topic, Group string
}

// A Request is one that a client has sent. A field that its API lacks has the zero value.
type Request struct {
	Sequence        int64                `json:"sequence"`
	Timestamp       int64                `json:"timestamp"`
	Broker          int                  `json:"broker"`
	API             string               `json:"api"`
	Version         int                  `json:"version"`
	ClientID        string               `json:"client_id"`
	Groups          []string             `json:"groups"`
	MemberID        string               `json:"member_id"`
	TransactionalID string               `json:"transactional_id"`
	Topics          []string             `json:"topics"`
	Partitions      []RequestedPartition `json:"partitions"`
	Acks            int                  `json:"acks"`
	Compression     string               `json:"compression"`
	Idempotent      bool                 `json:"idempotent"`
	IsolationLevel  string               `json:"isolation_level"`
	Committed       bool                 `json:"committed"`
	// Error is the name of the first error in the response.
	Error        string `json:"error"`
	Disconnected bool   `json:"disconnected"`
	// Fault is the JSON of the fault that disturbed the request.
	Fault map[string]any `json:"fault"`
}

// A RequestedPartition has the offset that is committed or fetched, or the number of records that
// are produced.
type RequestedPartition struct {
	Topic     string `json:"topic"`
	Partition int    `json:"partition"`
	Offset    int64  `json:"offset"`
	Records   int    `json:"records"`
}

// Report returns the report of the broker's whole life so far.
func (b *Broker) Report() Report {
	b.t.Helper()
	return call[Report](b, "GET", "/report", nil)
}

// Requests returns the last requests that match all fields of the filter, oldest first.
func (b *Broker) Requests(filter RequestFilter) []Request {
	b.t.Helper()
	fields := map[string]string{
		"api": filter.API, "client_id": filter.ClientID, "topic": filter.Topic, "group": filter.Group,
	}
	query := url.Values{}
	for name, value := range fields {
		if value != "" {
			query.Set(name, value)
		}
	}
	return call[[]Request](b, "GET", "/requests?"+query.Encode(), nil)
}
