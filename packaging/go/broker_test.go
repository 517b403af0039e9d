package highwater_test

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"highwater"
)

var orders = highwater.Options{Topics: []string{"orders"}, Strict: true}

func TestStrictFailsATestThatLosesRecordsAndShowsTheReportAndTheLog(t *testing.T) {
	var dataDir string
	result := record(t, func(t testing.TB) {
		broker := highwater.Start(t, orders)
		dataDir = broker.DataDir
		broker.Produce("orders", highwater.NewRecord{})
		reset := strings.Fields("group reset-offsets late --topic=orders --to-latest --execute")
		check(t, client(t, broker, reset).Run())
	})
	for _, part := range []string{"skipped 1 record(s)", "0 of 1 delivered", " INFO "} {
		if !result.failed || !strings.Contains(result.output, part) {
			t.Errorf("expected a failure with %q, got %q", part, result.output)
		}
	}
	if _, err := os.Stat(dataDir); !os.IsNotExist(err) {
		t.Errorf("the data has not been removed: %v", err)
	}
}

func TestPassingTestShowsNothing(t *testing.T) {
	if result := record(t, func(t testing.TB) { highwater.Start(t, orders) }); result.output != "" {
		t.Error(result.output)
	}
}

func TestAttachReadsTheVariablesAndLeavesTheBrokerRunning(t *testing.T) {
	broker := highwater.Start(t, orders)
	t.Setenv("HIGHWATER_CONTROL_URL", broker.ControlURL)
	t.Setenv("KAFKA_BOOTSTRAP_SERVERS", broker.BootstrapServers)
	result := record(t, func(t testing.TB) {
		highwater.Attach(t, highwater.AttachOptions{})
		t.Fatal("on purpose")
	})
	if !strings.Contains(result.output, "no group has read a topic") || !broker.IsRunning() {
		t.Error(result.output)
	}
}

// A recorder is a test whose failure does not fail the real one.
type recorder struct {
	testing.TB
	failed   bool
	output   string
	cleanups []func()
}

func record(t testing.TB, test func(testing.TB)) (r *recorder) {
	r = &recorder{TB: t}
	defer func() {
		if cause := recover(); cause != nil && cause != r {
			panic(cause)
		}
		for _, cleanup := range slices.Backward(r.cleanups) {
			cleanup()
		}
	}()
	test(r)
	return r
}

func (r *recorder) Cleanup(cleanup func())            { r.cleanups = append(r.cleanups, cleanup) }
func (r *recorder) Failed() bool                      { return r.failed }
func (r *recorder) Logf(format string, args ...any)   { r.output += fmt.Sprintf(format, args...) }
func (r *recorder) Errorf(format string, args ...any) { r.Logf(format, args...); r.failed = true }
func (r *recorder) Fatalf(format string, args ...any) { r.Errorf(format, args...); panic(r) }
func (r *recorder) Fatal(args ...any)                 { r.Fatalf("%s", fmt.Sprint(args...)) }

// client is a command of the binary that acts as a Kafka client.
func client(t testing.TB, broker *highwater.Broker, arguments []string) *exec.Cmd {
	binary := cmp.Or(os.Getenv("HIGHWATER_BIN"), "highwater")
	arguments = append(arguments, "--broker", broker.BootstrapServers)
	return exec.CommandContext(t.Context(), binary, arguments...)
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
