package stepinit

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// pid1Result is the outcome of a command run by underPid1.
type pid1Result struct {
	code     int
	out, err string
}

// underPid1 runs argv under the init, which is pid 1 of a new namespace if alone is set. It sends
// sig once the command reports that it is up.
func underPid1(t *testing.T, program string, alone bool, sig unix.Signal, argv ...string) pid1Result {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, append([]string{ExecVerb, "--"}, argv...)...)
	cmd.Dir = t.TempDir()
	if alone {
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID}
	}
	var said bytes.Buffer
	cmd.Stderr = &said
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	in := bufio.NewReader(out)
	if sig != 0 {
		if line, err := in.ReadString('\n'); line != "up\n" {
			t.Errorf("the command says %q, %v", line, err)
		}
		if err := cmd.Process.Signal(sig); err != nil {
			t.Error(err)
		}
	}
	defer context.AfterFunc(ctx, func() { _ = out.Close() })() // a leftover process may hold it open
	// EOF arrives once no process holds the pipe.
	rest, err := io.ReadAll(in)
	if err != nil {
		t.Error(err)
	}
	err = cmd.Wait()
	_, isExit := errors.AsType[*exec.ExitError](err)
	if err != nil && !isExit {
		t.Error(err)
	}
	if ctx.Err() != nil {
		t.Errorf("it did not end")
	}
	return pid1Result{cmd.ProcessState.ExitCode(), string(rest), said.String()}
}

func TestExec(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	program := build(t)
	text := t.TempDir() + "/text"
	if err := os.WriteFile(text, []byte("no program"), 0o644); err != nil {
		t.Fatal(err)
	}
	const loop = "while :; do sleep 0.05; done"
	sh := func(script string) []string { return []string{"sh", "-ec", script} }
	for _, tt := range []struct {
		name string
		sig  unix.Signal
		argv []string
		want pid1Result
	}{
		{"0", 0, sh("exit 0"), pid1Result{}},
		{"3", 0, sh("echo out; echo err >&2; exit 3"), pid1Result{3, "out\n", "err\n"}},
		{"no such program", 0, []string{"slipway-no-such"}, pid1Result{code: 127, err: Unstarted}},
		{"no such path", 0, []string{"/no/such", "x"}, pid1Result{code: 127, err: Unstarted + `"/no/such": `}},
		{"no program", 0, []string{text}, pid1Result{code: 126, err: Unstarted}},
		{"its own SIGSEGV", 0, sh("kill -SEGV $$"), pid1Result{code: 139}},
		{"its own SIGKILL", 0, sh("kill -KILL $$"), pid1Result{code: 137}},
		{"leader of session and group", 0, sh("trap 'exit 4' USR1; kill -USR1 0; exit 5"), pid1Result{code: 4}},
		{"a shell that waits", unix.SIGTERM, sh("echo up; sleep 300; echo no"), pid1Result{code: 143}},
		{"a shell that is forking", unix.SIGTERM, sh("echo up; while :; do sleep 300 & [ $((i += 1)) -lt 200 ] || wait; done"), pid1Result{code: 143}},
		{"interrupt", unix.SIGINT, sh("trap 'echo told; exit 6' INT; echo up; " + loop), pid1Result{6, "told\n", ""}},
		{"another signal is the command's", unix.SIGUSR1, sh("trap 'echo told; exit 7' USR1; echo up; " + loop), pid1Result{7, "told\n", ""}},
		{"deaf", unix.SIGTERM, sh("trap '' TERM; echo up; sleep 1; exit 8"), pid1Result{code: 8}},
		{
			"grandchildren hear it", unix.SIGTERM,
			sh(`trap 'wait; exit 9' TERM; setsid sh -c "trap 'echo told; exit' TERM; echo up; ` + loop + `" & wait; exit 1`),
			pid1Result{9, "told\n", ""},
		},
		{
			"who catches it cares for its own", unix.SIGTERM,
			[]string{"/usr/bin/perl", "-e", `$| = 1; $SIG{TERM} = sub { $told = 1 }; print "up\n"; system("sleep 1; echo done"); exit($told ? 11 : 12)`},
			pid1Result{11, "done\n", ""},
		},
		{
			"what it leaves hears it then", unix.SIGTERM,
			[]string{"/usr/bin/perl", "-e", `$SIG{TERM} = sub { exit 13 }; fork or exec "/bin/sh", "-c", q(trap "echo told; exit" TERM; echo up; ` + loop + `); sleep 1 while 1`},
			pid1Result{13, "told\n", ""},
		},
		{"orphans are reaped", 0, sh("p=$(sleep 0 >&2 & echo $!); while kill -0 $p; do sleep 0.01; done 2>/dev/null; exit 10"), pid1Result{code: 10}},
	} {
		for _, alone := range []bool{true, false} {
			name := tt.name
			if !alone {
				name += ", not pid 1"
			} else if tt.argv[0] == "/usr/bin/perl" {
				continue // this pid 1 sees another namespace's /proc, so it signals all processes together
			}
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				got := underPid1(t, program, alone, tt.sig, tt.argv...)
				if tt.want.err != "" && strings.HasPrefix(got.err, tt.want.err) {
					got.err = tt.want.err
				}
				// Shells report their killed children.
				if tt.sig != 0 {
					got.err = ""
				}
				if got != tt.want {
					t.Errorf("ends with %+v, want %+v", got, tt.want)
				}
			})
		}
	}
	t.Run("nothing outlives it", func(t *testing.T) {
		t.Parallel()
		if got := underPid1(t, program, true, 0, sh("trap '' TERM HUP; setsid sleep 300 & exit 2")...); got.code != 2 {
			t.Errorf("ends with %+v, want 2", got)
		}
	})
	t.Run("its command line is not the command's", func(t *testing.T) {
		t.Parallel()
		got := underPid1(t, program, false, 0, sh("tr '\\0' ' ' < /proc/$PPID/cmdline; # a word")...)
		if !strings.HasPrefix(got.out, program+" held ") || strings.Contains(got.out, "word") {
			t.Errorf("the init is seen as %q", got.out)
		}
	})
	t.Run("it has its threads before the command can take all processes", func(t *testing.T) {
		t.Parallel()
		got := underPid1(t, program, false, 0, sh("ls /proc/$PPID/task | wc -l")...)
		if n, err := strconv.Atoi(strings.TrimSpace(got.out)); err != nil || n < 2+spareThreads || n > Threads {
			t.Errorf("the init has %q threads, want %d to %d", got.out, 2+spareThreads, Threads)
		}
	})
	t.Run("no command", func(t *testing.T) {
		t.Parallel()
		if got := underPid1(t, program, false, 0); got.code != ExecUnusable {
			t.Errorf("ends with %+v, want %d", got, ExecUnusable)
		}
	})
}
