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
)

// process is a server that can be killed and started again.
type process struct {
	args []string
	dir  string
	log  string
	cmd  *exec.Cmd // nil while it is not running
}

func newProcess(binary, dir, name string, args ...string) *process {
	return &process{args: append([]string{binary}, args...), dir: dir, log: filepath.Join(dir, name+".log")}
}

func (p *process) start() error {
	log, err := os.OpenFile(p.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }()
	cmd := exec.Command(p.args[0], p.args[1:]...)
	cmd.Env = []string{"HOME=" + p.dir, "AWS_ACCESS_KEY_ID=bench", "AWS_SECRET_ACCESS_KEY=bench-secret-key"}
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return err
	}
	p.cmd = cmd
	return nil
}

func (p *process) kill() {
	if p == nil || p.cmd == nil {
		return
	}
	_ = p.cmd.Process.Kill() // it may have exited
	_ = p.cmd.Wait()         // reports the signal
	p.cmd = nil
}

func (p *process) logTail() string {
	text, _ := os.ReadFile(p.log) // only adds detail to another error
	return string(text[max(len(text)-2000, 0):])
}

// tick is the unit of CPU time in /proc on every Linux system.
const tick = 10 * time.Millisecond

func (p *process) cpu() (time.Duration, error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.cmd.Process.Pid))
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
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.cmd.Process.Pid))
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
