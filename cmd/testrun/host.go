package main

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
)

// host is a running .ci/test-host: a network namespace with its own Docker engine.
type host struct {
	// enter is the prefix of a command line that runs there. It is empty if the machine cannot isolate tests.
	enter []string
	cmd   *exec.Cmd
	stdin io.Closer
}

// startHost waits until a new host is ready. The host removes itself when its input closes, also if this process is killed.
func startHost(root string) (*host, error) {
	cmd := exec.Command(filepath.Join(root, ".ci", "test-host"), "sh", "-c", `echo "$SLIPWAY_TEST_HOST"; exec cat`)
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C must not interrupt its clean-up
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	h := &host{cmd: cmd, stdin: stdin}
	line, err := bufio.NewReader(stdout).ReadString('\n')
	if err != nil {
		h.stop()
		return nil, fmt.Errorf("cannot start .ci/test-host: %v", cmd.ProcessState)
	}
	pid := strings.TrimSpace(line)
	if pid != "" {
		path := "PATH=/usr/local/sbin:" + os.Getenv("PATH") // as .ci/lib/with-docker sets it
		h.enter = []string{"nsenter", "--target", pid, "--net", "--mount", "env", "-u", "DOCKER_HOST", path, "SLIPWAY_TEST_HOST=" + pid}
	}
	return h, nil
}

func (h *host) stop() {
	_ = h.stdin.Close()
	_ = h.cmd.Wait() // the script prints its own errors
}

// hostPool starts hosts on demand, and lends each to one job at a time.
type hostPool struct {
	root string
	mu   sync.Mutex
	idle []*host
}

func (p *hostPool) take() (*host, error) {
	p.mu.Lock()
	if len(p.idle) == 0 {
		p.mu.Unlock()
		return startHost(p.root)
	}
	defer p.mu.Unlock()
	h := p.idle[0]
	p.idle = p.idle[1:]
	return h, nil
}

func (p *hostPool) put(h *host) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = append(p.idle, h)
}

// stop removes all hosts. None may be in use.
func (p *hostPool) stop() {
	var stopping sync.WaitGroup
	for _, h := range p.idle {
		stopping.Go(h.stop)
	}
	stopping.Wait()
	p.idle = nil
}
