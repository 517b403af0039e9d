package highwater

import (
	"fmt"
	"time"
)

// Always as [Fault.Times] disturbs every matching request until the fault is removed.
const Always = -1

// A Fault disturbs the next requests that match all of its filters. It needs exactly one of the
// actions, which are the fields from Error to Count.
type Fault struct {
	// Error is the name or the number of a Kafka error code.
	Error any           `json:"error,omitzero"`
	Delay time.Duration `json:"-"`
	// Hold delays the request until the fault is removed.
	Hold       bool          `json:"hold,omitzero"`
	Throttle   time.Duration `json:"-"`
	Disconnect bool          `json:"disconnect,omitzero"`
	// ExpireMember ends the session of the request's sender.
	ExpireMember bool `json:"expire_member,omitzero"`
	// MoveLeader moves the request's coordinator, or else its first partition.
	MoveLeader bool `json:"move_leader,omitzero"`
	// Count only counts the requests, by default all.
	Count bool `json:"count,omitzero"`

	API             string `json:"api,omitzero"`
	Topic           string `json:"topic,omitzero"`
	Partition       *int   `json:"partition,omitzero"`
	Group           string `json:"group,omitzero"`
	TransactionalID string `json:"transactional_id,omitzero"`
	ClientID        string `json:"client_id,omitzero"`
	Broker          int    `json:"broker,omitzero"`

	// After is how many matching requests pass first.
	After int `json:"after,omitzero"`
	// Times is how many requests are disturbed, or [Always]. The default is one.
	Times int `json:"-"`
	// AfterEffect lets the request take effect first.
	AfterEffect bool `json:"after_effect,omitzero"`
}

// An InjectedFault is one that a broker has.
type InjectedFault struct {
	ID     int `json:"id"`
	broker *Broker
}

// Inject adds a fault.
func (b *Broker) Inject(fault Fault) InjectedFault {
	b.t.Helper()
	body := struct {
		Fault
		DelayMs    int64 `json:"delay_ms,omitzero"`
		ThrottleMs int64 `json:"throttle_ms,omitzero"`
		Times      any   `json:"times,omitzero"`
	}{Fault: fault, DelayMs: fault.Delay.Milliseconds(), ThrottleMs: fault.Throttle.Milliseconds()}
	if fault.Times == Always {
		body.Times = "always"
	} else if fault.Times != 0 {
		body.Times = fault.Times
	}
	injected := call[InjectedFault](b, "POST", "/faults", body)
	injected.broker = b
	return injected
}

// Faults returns the JSON of each fault, with its id and how often it has fired.
func (b *Broker) Faults() []map[string]any {
	b.t.Helper()
	return call[[]object](b, "GET", "/faults", nil)
}

// ClearFaults removes all faults and ends their delays.
func (b *Broker) ClearFaults() {
	b.t.Helper()
	call[any](b, "DELETE", "/faults", nil)
}

// Fired returns the number of requests that the fault has disturbed or counted so far.
func (f InjectedFault) Fired() int {
	f.broker.t.Helper()
	type faultStatus struct {
		Fired int `json:"fired"`
	}
	return call[faultStatus](f.broker, "GET", fmt.Sprint("/faults/", f.ID), nil).Fired
}

// WaitUntilFired waits until the fault has fired that often.
func (f InjectedFault) WaitUntilFired(times int, timeout time.Duration) {
	f.broker.t.Helper()
	wait[any](f.broker, "fired", object{"fault": f.ID, "times": times}, timeout)
}

// Remove removes the fault and ends its delays.
func (f InjectedFault) Remove() {
	f.broker.t.Helper()
	call[any](f.broker, "DELETE", fmt.Sprint("/faults/", f.ID), nil)
}
