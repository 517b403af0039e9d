package highwater

import (
	"bufio"
	"cmp"
	"encoding/json/v2"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"
)

const logTailLines = 100

// process is "highwater dev" as a child that cannot outlive this process.
type process struct {
	command *exec.Cmd
	stdin   io.Closer
	log     logBuffer
	timeout time.Duration
}

func startProcess(arguments []string, timeout time.Duration) (*process, readyFile, error) {
	var ready readyFile
	p := &process{timeout: timeout}
	stdout, err := p.spawn(arguments)
	if err != nil {
		return nil, ready, fmt.Errorf("highwater: cannot run the binary; set HIGHWATER_BIN: %w", err)
	}
	timer := time.AfterFunc(timeout, func() { stdout.Close() })
	line, err := bufio.NewReader(stdout).ReadBytes('\n')
	if !timer.Stop() {
		return nil, ready, fmt.Errorf("highwater: the broker was not ready after %v\n%s", timeout, p.stop())
	}
	if err == nil {
		err = json.Unmarshal(line, &ready)
	}
	if err != nil {
		return nil, ready, fmt.Errorf("highwater: the broker failed to start: %w\n%s", err, p.stop())
	}
	return p, ready, nil
}

func (p *process) spawn(arguments []string) (stdout io.ReadCloser, err error) {
	binary := cmp.Or(os.Getenv("HIGHWATER_BIN"), "highwater")
	p.command = exec.Command(binary, "dev", "--ready-file=-", "--exit-on-stdin-close")
	p.command.Args = append(p.command.Args, arguments...)
	p.command.Stderr = &p.log
	p.command.WaitDelay = p.timeout
	if p.stdin, err = p.command.StdinPipe(); err != nil {
		return nil, err
	}
	if stdout, err = p.command.StdoutPipe(); err != nil {
		return nil, err
	}
	return stdout, p.command.Start()
}

// stop returns the whole log once the process has ended.
func (p *process) stop() string {
	p.stdin.Close()
	timer := time.AfterFunc(p.timeout, func() { p.command.Process.Kill() })
	defer timer.Stop()
	if err := p.command.Wait(); err != nil {
		fmt.Fprintln(&p.log, err)
	}
	return p.log.String()
}

// logBuffer can be read while the process writes to it.
type logBuffer struct {
	mutex sync.Mutex
	text  strings.Builder
}

func (log *logBuffer) Write(bytes []byte) (int, error) {
	log.mutex.Lock()
	defer log.mutex.Unlock()
	return log.text.Write(bytes)
}

func (log *logBuffer) String() string {
	log.mutex.Lock()
	defer log.mutex.Unlock()
	return log.text.String()
}

func tail(log string) string {
	lines := strings.Split(strings.TrimSpace(log), "\n")
	return strings.Join(lines[max(0, len(lines)-logTailLines):], "\n")
}
