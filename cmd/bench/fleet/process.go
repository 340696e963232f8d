//go:build linux

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/base/launch"
)

// process is a server that can be killed and started again.
type process struct {
	args []string
	env  []string
	dir  string
	log  string
	proc *launch.Process // nil while it is not running
}

func newProcess(binary, dir, name string, args ...string) *process {
	return &process{args: append([]string{binary}, args...), dir: dir, log: filepath.Join(dir, name+".log")}
}

func (p *process) start() (err error) {
	cmd := exec.Command(p.args[0], p.args[1:]...)
	cmd.Env = []string{"HOME=" + p.dir, "AWS_ACCESS_KEY_ID=bench", "AWS_SECRET_ACCESS_KEY=bench-secret-key"}
	cmd.Env = append(cmd.Env, p.env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	p.proc, err = launch.Start(cmd, p.log)
	return err
}

func (p *process) kill() {
	if p == nil || p.proc == nil {
		return
	}
	p.proc.Kill()
	p.proc = nil
}

func (p *process) logTail() string { return launch.Tail(p.log, 2000) }

// tick is the unit of CPU time in /proc on every Linux system.
const tick = 10 * time.Millisecond

func (p *process) cpu() (time.Duration, error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.proc.PID()))
	if err != nil {
		return 0, err
	}
	_, afterName, _ := strings.Cut(string(stat), ") ")
	var user, system time.Duration
	_, err = fmt.Sscan(strings.Join(strings.Fields(afterName)[11:13], " "), &user, &system)
	return (user + system) * tick, err
}

// resident returns the resident memory in bytes.
func (p *process) resident() (int64, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.proc.PID()))
	if err != nil {
		return 0, err
	}
	kib, err := numberAfter(string(status), "VmRSS:")
	return kib << 10, err
}

func numberAfter(text, label string) (int64, error) {
	_, rest, _ := strings.Cut(text, label)
	for word := range strings.FieldsSeq(rest) {
		return strconv.ParseInt(word, 10, 64)
	}
	return 0, fmt.Errorf("no number follows %q", label)
}
