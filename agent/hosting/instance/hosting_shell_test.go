package instance

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/service"
)

// slowWorker needs a moment to finish after its signal.
const slowWorker = `trap 'sleep 0.3; echo finished; exit' $SIGNAL; echo working; while :; do sleep 0.1; done`

func TestCommandLinesGetTheStopSignal(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	const addScript = `printf '#!/bin/sh\nsh -c "$WORKER"\necho next\n' >/start; chmod +x /start`
	quits := derive(t, addScript, "STOPSIGNAL SIGQUIT", `CMD sh -c "$WORKER"; echo next`)
	h := newHost(t)
	cases := map[string]struct{ image, line, signal, traps string }{
		"list":                 {busybox, `cd /; sh -c "$WORKER"; echo next`, "", "TERM"},
		"pipeline":             {busybox, `sh -c "$WORKER" 2>&1 | cat`, "", "TERM"},
		"loop in a subshell":   {busybox, `(while :; do sh -c "$WORKER"; done); echo next`, "SIGINT", "INT TERM"},
		"trap of its own":      {busybox, `eval "$WORKER"`, "SIGUSR1", "USR1"},
		"script":               {quits, `/start`, "SIGTERM", "TERM"},
		"the image's settings": {quits, "", "", "QUIT"},
	}
	var running, stopped []service.Assignment
	for name, c := range cases {
		a := assignment("")
		a.Image, a.Release, a.Config.Stop.Signal, a.Config.Command = c.image, name, c.signal, []string{"/bin/sh", "-ec", c.line}
		if a.Env = map[string]string{"WORKER": slowWorker, "SIGNAL": c.traps}; c.line == "" {
			a.Config.Command = nil
		}
		running, stopped = append(running, a), append(stopped, wanting(a, service.WantStop))
	}
	h.assign(running...)
	h.eventually("all are working", func() bool { return len(h.logs()) == len(cases) })
	h.assign(stopped...)
	for _, a := range stopped {
		s := h.await(a, service.StateStopped, "")
		lines := texts(h.console(service.ConsoleRequest{Logs: &service.LogQuery{Tail: 9, Instance: string(a.ID)}}).Lines)
		if s.Killed || !slices.Equal(lines, []string{"working", "finished"}) {
			t.Errorf("%s: output %q, killed %t", a.Release, lines, s.Killed)
		}
	}
}

func TestStopEndsInSIGKILL(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	h := newHost(t)
	const deaf = `trap '' TERM; echo working; while :; do sleep 0.1; done`
	direct, wrapped := assignment(deaf), assignment(`(`+deaf+`); echo next`)
	direct.Config.Stop.Grace, wrapped.Config.Stop.Grace = time.Second, time.Second
	h.assign(direct, wrapped)
	h.eventually("both are working", func() bool { return len(h.logs()) == 2 })
	h.assign(wanting(direct, service.WantStop), wanting(wrapped, service.WantStop))
	for _, a := range []service.Assignment{direct, wrapped} {
		if s := h.await(a, service.StateStopped, ""); !s.Killed {
			t.Errorf("%s: %+v", a.Config.Command, s)
		}
	}
}

func TestShellStopOrder(t *testing.T) {
	t.Parallel()
	initProcess, shell := proc{pid: 1, name: "docker-init"}, proc{pid: 7, parent: 1, name: "sh", caught: 1 << (unix.SIGINT - 1)}
	server, child := proc{pid: 8, parent: 7, name: "gunicorn"}, proc{pid: 10, parent: 8, name: "gunicorn"}
	tee := proc{pid: 9, parent: 7, name: "tee", readsPipe: true}
	s := &shellStop{signal: unix.SIGINT}
	if all := []proc{initProcess, shell, server, tee, child}; !s.begin(all, true) {
		t.Fatal("the shell was taken to handle the signal")
	} else if suspend, signal, _ := s.next(all); !slices.Equal(suspend, []int{7}) || !slices.Equal(signal, []int{8}) {
		t.Errorf("at first: suspend %v, signal %v", suspend, signal)
	}
	for round := 1; round <= readerRounds+2; round++ {
		_, signal, running := s.next([]proc{initProcess, shell, tee})
		if !running || slices.Equal(signal, []int{9}) != (round == readerRounds+1) {
			t.Errorf("round %d after the server: signal %v, running %t", round, signal, running)
		}
	}
	if _, _, running := s.next([]proc{initProcess, shell}); running {
		t.Error("it waits for the shell")
	}
}

func FuzzParseProcs(f *testing.F) {
	f.Add("Pid: 1\nName: init\nPPid: 0\nPid: 7\nName: sh\nState: S (sleeping)\nPPid: 1\nSigCgt: 10002\nPid: 8\nStdin: pipe\nPPid: 7\n")
	f.Add("Name: sh\nPid: 1\nName: sh\nPPid: 1\nPid: 1\nPid: -1\nPPid: 1\n")
	f.Fuzz(func(t *testing.T, text string) {
		all := parseProcs(text)
		for _, withInit := range []bool{true, false} {
			if s := (&shellStop{signal: unix.SIGTERM}); s.begin(all, withInit) {
				if suspend, signal, _ := s.next(all); slices.Min(append(suspend, signal...)) <= 0 {
					t.Errorf("a process group would be signaled: %v, %v", suspend, signal)
				}
			}
		}
	})
}

// The test images have no bash, so this lists one on the host.
func TestBashWithAnExitTrap(t *testing.T) {
	t.Parallel()
	for traps, swallows := range map[string]bool{`trap : EXIT`: true, `trap : EXIT TERM`: false, `trap : TERM`: false, `:`: true} {
		script := traps + "\necho ready; read -r line\n"
		file := filepath.Join(t.TempDir(), "start")
		if err := os.WriteFile(file, []byte(script), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, args := range [][]string{{"-c", script}, {file}} {
			bash := exec.CommandContext(t.Context(), needs.Program(t, "bash"), args...)
			stdin, _ := bash.StdinPipe()
			stdout, _ := bash.StdoutPipe()
			if err := bash.Start(); err != nil {
				t.Fatal(err)
			}
			_, _ = stdout.Read(make([]byte, 1))
			list := strings.Replace(listProcesses, "[0-9]*", strconv.Itoa(bash.Process.Pid), 1)
			out, err := exec.CommandContext(t.Context(), "sh", "-c", list).Output()
			_, _ = stdin.Close(), bash.Wait()
			if all := parseProcs(string(out)); err != nil || len(all) != 1 || (&shellStop{signal: unix.SIGTERM}).swallows(all[0]) != swallows {
				t.Errorf("%s, with %s: %+v, %v", traps, args[0], all, err)
			}
		}
	}
}
