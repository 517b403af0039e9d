// Package highwater starts a throwaway Kafka-compatible broker for a test, and controls it.
//
//	broker := highwater.Start(t, highwater.Options{Topics: []string{"orders:3"}})
//	client, err := kgo.NewClient(kgo.SeedBrokers(broker.Seeds...))
//
// The binary is the one in HIGHWATER_BIN, or else highwater on PATH. A failed test shows the
// broker's report and the end of its log.
package highwater

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"strings"
	"testing"
	"time"
)

const defaultTimeout = time.Minute

// Options describe a broker. The zero value is a single node without topics.
type Options struct {
	// Topics have the form NAME[:PARTITIONS][:KEY=VALUE]...
	Topics []string
	// Settings have Kafka's names.
	Settings map[string]string
	// Brokers starts a cluster with the ids 1 to N in place of a single node.
	Brokers int
	// TLS serves TLS with generated certificates.
	TLS bool
	// Users have the form NAME:PASSWORD, and make a login necessary.
	Users []string
	// AsVersion advertises only the APIs and versions of a release of Kafka, such as "2.8".
	AsVersion string
	// FromDir starts a single node on a temporary copy of a stopped node's data directory.
	FromDir string
	// Chaos is a seed for random faults, or 0 for none.
	Chaos uint64
	// Strict fails the test if the report has lost records at its end, or is incomplete.
	Strict bool
	// Timeout limits the start, the shutdown and each control. The default is one minute.
	Timeout time.Duration
}

// AttachOptions name a running broker, by default that of "highwater dev -- COMMAND".
type AttachOptions struct {
	ControlURL       string
	BootstrapServers string
	// Strict and Timeout are as in [Options].
	Strict  bool
	Timeout time.Duration
}

// A Broker is a single node or a cluster. Each control returns when it has taken effect, or ends
// the test with [testing.T.Fatal], so call it from the test's goroutine.
type Broker struct {
	// BootstrapServers has the host:port of each broker, with commas.
	BootstrapServers string
	// Seeds has the same addresses as a list.
	Seeds      []string
	ControlURL string
	// GatewayURL serves REST, gRPC, the schema registry and the console.
	GatewayURL string
	// HTTPURL serves the metrics, if highwater.http.listen is set.
	HTTPURL string
	DataDir string
	// ClientSettings are all that librdkafka needs to connect as the first user.
	ClientSettings map[string]string
	// ConsumerSettings are those for a consumer whose classic group rebalances at once.
	ConsumerSettings map[string]string

	t       testing.TB
	timeout time.Duration
	process *process
}

// readyFile is what "highwater dev" prints once it accepts requests.
type readyFile struct {
	Bootstrap string    `json:"bootstrap"`
	Control   string    `json:"control"`
	Gateway   string    `json:"gateway"`
	HTTP      string    `json:"http"`
	DataDir   string    `json:"data_dir"`
	Client    notations `json:"client"`
	Consumer  notations `json:"consumer"`
}

type notations struct {
	Librdkafka map[string]string `json:"librdkafka"`
}

// Start starts a broker on loopback, and removes it with its data when the test ends.
func Start(t testing.TB, options Options) *Broker {
	t.Helper()
	timeout := cmp.Or(options.Timeout, defaultTimeout)
	process, ready, err := startProcess(options.arguments(), timeout)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		t.Helper()
		log := process.stop()
		if t.Failed() && log != "" {
			t.Logf("log of the broker %s:\n%s", ready.Bootstrap, tail(log))
		}
	})
	broker := connect(t, ready, timeout, options.Strict)
	broker.process = process
	return broker
}

// Attach controls a running broker, and leaves it running. That broker has no log here, and its
// client settings are only bootstrap.servers.
func Attach(t testing.TB, options AttachOptions) *Broker {
	t.Helper()
	ready := readyFile{
		Control:   cmp.Or(options.ControlURL, os.Getenv("HIGHWATER_CONTROL_URL")),
		Bootstrap: cmp.Or(options.BootstrapServers, os.Getenv("KAFKA_BOOTSTRAP_SERVERS")),
	}
	if ready.Control == "" || ready.Bootstrap == "" {
		t.Fatal("highwater: Attach needs both addresses, or `highwater dev -- COMMAND`")
	}
	return connect(t, ready, cmp.Or(options.Timeout, defaultTimeout), options.Strict)
}

// For returns the same broker with controls that fail t, which may be a subtest.
func (b *Broker) For(t testing.TB) *Broker {
	bound := *b
	bound.t = t
	return &bound
}

// Log returns what the broker has logged so far.
func (b *Broker) Log() string {
	if b.process == nil {
		return ""
	}
	return b.process.log.String()
}

func connect(t testing.TB, ready readyFile, timeout time.Duration, strict bool) *Broker {
	t.Helper()
	broker := &Broker{
		BootstrapServers: ready.Bootstrap,
		Seeds:            strings.Split(ready.Bootstrap, ","),
		ControlURL:       strings.TrimSuffix(ready.Control, "/"),
		GatewayURL:       ready.Gateway,
		HTTPURL:          ready.HTTP,
		DataDir:          ready.DataDir,
		ClientSettings:   ready.settings(ready.Client),
		ConsumerSettings: ready.settings(ready.Consumer),
		t:                t,
		timeout:          timeout,
	}
	t.Cleanup(func() {
		t.Helper()
		broker.conclude(strict)
	})
	return broker
}

// conclude applies Strict, and adds the report to a failed test.
func (b *Broker) conclude(strict bool) {
	b.t.Helper()
	if !strict && !b.t.Failed() {
		return
	}
	var report Report
	if err := b.request("GET", "/report", nil, &report); err != nil {
		b.t.Error(err)
		return
	}
	if strict && report.StrictFailure != "" {
		b.t.Errorf("strict: %s", report.StrictFailure)
	}
	if b.t.Failed() {
		b.t.Logf("report of the broker %s:\n%s", b.BootstrapServers, report.Text)
	}
}

func (ready readyFile) settings(given notations) map[string]string {
	settings := map[string]string{"bootstrap.servers": ready.Bootstrap}
	maps.Copy(settings, given.Librdkafka)
	return settings
}

func (options Options) arguments() []string {
	// The log is shown only on failure, so it can be more detailed than that of "highwater dev".
	arguments := []string{"--set=highwater.log.level=info"}
	for name, value := range options.Settings {
		arguments = append(arguments, "--set="+name+"="+value)
	}
	for _, topic := range options.Topics {
		arguments = append(arguments, "--topic="+topic)
	}
	for _, user := range options.Users {
		arguments = append(arguments, "--user="+user)
	}
	if options.TLS {
		arguments = append(arguments, "--tls")
	}
	arguments = appendOption(arguments, "brokers", options.Brokers)
	arguments = appendOption(arguments, "as-version", options.AsVersion)
	arguments = appendOption(arguments, "from-dir", options.FromDir)
	return appendOption(arguments, "chaos", options.Chaos)
}

func appendOption[T comparable](arguments []string, name string, value T) []string {
	var absent T
	if value == absent {
		return arguments
	}
	return append(arguments, fmt.Sprintf("--%s=%v", name, value))
}
