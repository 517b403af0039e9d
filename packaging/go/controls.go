package highwater

import (
	"fmt"
	"net/url"
	"time"
)

type status struct {
	Running       bool  `json:"running"`
	Controller    int   `json:"controller"`
	ClockOffsetMs int64 `json:"clock_offset_ms"`
}

// Stop shuts down the brokers with these ids, or all. The data and the ports are kept for Restart.
func (b *Broker) Stop(ids ...int) {
	b.t.Helper()
	b.change("stop", ids...)
}

// Crash stops the brokers with these ids, or all, like killed processes.
func (b *Broker) Crash(ids ...int) {
	b.t.Helper()
	b.change("crash", ids...)
}

// Restart starts the brokers with these ids, or all, each after a shutdown if it is running.
func (b *Broker) Restart(ids ...int) {
	b.t.Helper()
	b.change("restart", ids...)
}

// Isolate cuts a broker off from its cluster. Requests to it get no response until Heal.
func (b *Broker) Isolate(id int) {
	b.t.Helper()
	b.change("isolate", id)
}

// Heal lets an isolated broker join its cluster again.
func (b *Broker) Heal(id int) {
	b.t.Helper()
	b.change("heal", id)
}

func (b *Broker) change(action string, ids ...int) {
	b.t.Helper()
	if len(ids) == 0 {
		call[any](b, "POST", "/"+action, nil)
	}
	for _, id := range ids {
		call[any](b, "POST", fmt.Sprintf("/brokers/%d/%s", id, action), nil)
	}
}

// IsRunning is false while all brokers are stopped or isolated.
func (b *Broker) IsRunning() bool {
	b.t.Helper()
	return call[status](b, "GET", "/status", nil).Running
}

// Controller returns the id of the controller of a cluster, or 0.
func (b *Broker) Controller() int {
	b.t.Helper()
	return call[status](b, "GET", "/status", nil).Controller
}

// Leader returns the id of the broker that leads a partition.
func (b *Broker) Leader(topic string, partition int) int {
	b.t.Helper()
	type leader struct {
		Broker int `json:"broker"`
	}
	path := fmt.Sprintf("/leaders/%s/%d", url.PathEscape(topic), partition)
	return call[leader](b, "GET", path, nil).Broker
}

// MoveLeader makes a broker the leader of a partition, and its preferred leader.
func (b *Broker) MoveLeader(topic string, partition, id int) {
	b.t.Helper()
	call[any](b, "POST", "/leaders", object{"topic": topic, "partition": partition, "broker": id})
}

// Compact compacts a topic now, including its active segments.
func (b *Broker) Compact(topic string) {
	b.t.Helper()
	call[any](b, "POST", "/compact", object{"topic": topic})
}

// AdvanceClock moves the broker's clock ahead.
func (b *Broker) AdvanceClock(step time.Duration) {
	b.t.Helper()
	call[any](b, "POST", "/clock/advance", object{"ms": step.Milliseconds()})
}

// ClockOffset returns the sum of all clock advances.
func (b *Broker) ClockOffset() time.Duration {
	b.t.Helper()
	return time.Duration(call[status](b, "GET", "/status", nil).ClockOffsetMs) * time.Millisecond
}

// WaitUntilStable waits until a group is stable with exactly that many members.
func (b *Broker) WaitUntilStable(group string, members int, timeout time.Duration) {
	b.t.Helper()
	wait[any](b, "stable", object{"group": group, "members": members}, timeout)
}

// WaitUntilConsumed waits until a topic has had at least that many records, and a group has
// committed all.
func (b *Broker) WaitUntilConsumed(group, topic string, records int, timeout time.Duration) {
	b.t.Helper()
	wait[any](b, "consumed", object{"group": group, "topic": topic, "records": records}, timeout)
}

// ExpireMember ends the session of the member with this member id, client id or instance id.
func (b *Broker) ExpireMember(group, member string) {
	b.t.Helper()
	call[any](b, "POST", "/members/expire", object{"group": group, "member": member})
}
