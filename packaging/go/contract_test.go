package highwater_test

import (
	"encoding/json/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"highwater"
)

// A step is described in packaging/contract/README.md.
type step struct {
	Call, Fails, Topic, Group, Member                 string
	Partition, Broker, Members, Records, Count, Times int
	Ms, TimeoutMs                                     int64
	Command                                           []string
	Options                                           options
	Batch                                             []highwater.NewRecord
	Filter                                            highwater.RequestFilter
	Fault                                             fault
	Returns                                           any
}

type options struct {
	highwater.Options
	Timeout struct{} // Hides the duration, which has no JSON form.
}

type fault struct {
	highwater.Fault
	DelayMs, ThrottleMs int64
	Times               any
}

type runner struct {
	broker *highwater.Broker
	fault  highwater.InjectedFault
	// A fault outlives its step, so the controls fail this, which forwards to the current step.
	current struct{ testing.TB }
}

func TestContract(t *testing.T) {
	content, err := os.ReadFile("../contract/scenarios.json")
	check(t, err)
	var scenarios map[string][]step
	options := []json.Options{json.MatchCaseInsensitiveNames(true), json.RejectUnknownMembers(true)}
	check(t, json.Unmarshal(content, &scenarios, options...))
	for name, steps := range scenarios {
		t.Run(name, func(t *testing.T) {
			var runner runner
			for _, step := range steps {
				runner.play(t, step)
			}
		})
	}
}

func (r *runner) play(t testing.TB, s step) {
	if s.Fails != "" {
		result := record(t, func(t testing.TB) { r.call(t, s) })
		if !result.failed || !strings.Contains(result.output, s.Fails) {
			t.Fatalf("%s: expected a failure with %q, got %q", s.Call, s.Fails, result.output)
		}
		return
	}
	content, err := json.Marshal(r.call(t, s), json.FormatNilSliceAsNull(true), json.FormatNilMapAsNull(true))
	check(t, err)
	var actual any
	check(t, json.Unmarshal(content, &actual))
	if s.Returns != nil && !matches(actual, s.Returns) {
		t.Fatalf("%s: expected %v, got %s", s.Call, s.Returns, content)
	}
}

func (r *runner) call(t testing.TB, s step) any {
	r.current.TB = t
	switch s.Call {
	case "start":
		r.broker = highwater.Start(t, s.Options.Options)
		return nil
	case "attach":
		addresses := highwater.AttachOptions{ControlURL: r.broker.ControlURL, BootstrapServers: r.broker.BootstrapServers}
		r.broker = highwater.Attach(t, addresses)
		return nil
	}
	return r.control(t, r.broker.For(&r.current), s)
}

func (r *runner) control(t testing.TB, b *highwater.Broker, s step) any {
	timeout := milliseconds(s.TimeoutMs)
	ids := slices.DeleteFunc([]int{s.Broker}, func(id int) bool { return id == 0 })
	commands := map[string]func(){
		"run":                 func() { check(t, client(t, b, s.Command).Run()) },
		"spawn":               func() { check(t, client(t, b, s.Command).Start()) },
		"stop":                func() { b.Stop(ids...) },
		"crash":               func() { b.Crash(ids...) },
		"restart":             func() { b.Restart(ids...) },
		"isolate":             func() { b.Isolate(s.Broker) },
		"heal":                func() { b.Heal(s.Broker) },
		"move_leader":         func() { b.MoveLeader(s.Topic, s.Partition, s.Broker) },
		"compact":             func() { b.Compact(s.Topic) },
		"advance_clock":       func() { b.AdvanceClock(milliseconds(s.Ms)) },
		"wait_until_stable":   func() { b.WaitUntilStable(s.Group, s.Members, timeout) },
		"wait_until_consumed": func() { b.WaitUntilConsumed(s.Group, s.Topic, s.Records, timeout) },
		"expire_member":       func() { b.ExpireMember(s.Group, s.Member) },
		"inject":              func() { r.fault = b.Inject(s.Fault.converted()) },
		"wait_until_fired":    func() { r.fault.WaitUntilFired(s.Times, timeout) },
		"remove":              r.fault.Remove,
		"clear_faults":        b.ClearFaults,
	}
	queries := map[string]func() any{
		"client_settings":   func() any { return b.ClientSettings },
		"consumer_settings": func() any { return b.ConsumerSettings },
		"is_running":        func() any { return b.IsRunning() },
		"controller":        func() any { return b.Controller() },
		"leader":            func() any { return b.Leader(s.Topic, s.Partition) },
		"clock_offset":      func() any { return b.ClockOffset().Milliseconds() },
		"produce":           func() any { return b.Produce(s.Topic, s.Batch...) },
		"records":           func() any { return b.Records(s.Topic, s.Count, timeout) },
		"fired":             func() any { return r.fault.Fired() },
		"faults":            func() any { return b.Faults() },
		"requests":          func() any { return b.Requests(s.Filter) },
		"report":            func() any { return b.Report() },
	}
	if command, found := commands[s.Call]; found {
		command()
		return nil
	}
	return queries[s.Call]()
}

func (f fault) converted() highwater.Fault {
	f.Delay, f.Throttle = milliseconds(f.DelayMs), milliseconds(f.ThrottleMs)
	switch times := f.Times.(type) {
	case string:
		f.Fault.Times = highwater.Always
	case float64:
		f.Fault.Times = int(times)
	}
	return f.Fault
}

func milliseconds(count int64) time.Duration {
	return time.Duration(count) * time.Millisecond
}

func matches(actual, expected any) bool {
	switch expected := expected.(type) {
	case map[string]any:
		fields, _ := actual.(map[string]any)
		for name, value := range expected {
			if !matches(fields[name], value) {
				return false
			}
		}
		return true
	case []any:
		elements, isList := actual.([]any)
		return isList && slices.EqualFunc(elements, expected, matches)
	}
	return actual == expected
}
