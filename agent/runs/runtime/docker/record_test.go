package docker_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/docker"
	"github.com/slipway-ci/slipway/agent/runs/runtime/runtimetest"
	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// messageLog collects the runtime's messages for a step's log.
type messageLog struct {
	mu    sync.Mutex
	lines []string
}

func (s *messageLog) say(line string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lines = append(s.lines, line)
}

// awaitRecord waits until the init has written the record.
func awaitRecord(t *testing.T, h runtime.Handle) stepinit.Exit {
	t.Helper()
	for end, tick := time.After(time.Minute), time.Tick(10*time.Millisecond); ; {
		e, ok, err := stepinit.ReadExit(h.Record)
		if err != nil {
			t.Fatal(err)
		}
		if ok {
			return e
		}
		select {
		case <-tick:
		case <-end:
			t.Fatal("no exit record")
		}
	}
}

// The exit record is written for any user, even in an empty image without a shell.
func TestExitRecord(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	r := open(t, newConfig())
	bare := derive(t, "FROM scratch", "COPY --from=0 /bin/busybox /busybox", "USER 1234:5678", `ENTRYPOINT ["/busybox", "sh", "-c", "exit 6"]`)
	for _, s := range []runtime.Spec{
		{Image: runtimetest.Image, Script: "exit 6"},
		{Image: derive(t, "USER 4321"), Script: "exit 6"},
		{Image: bare},
	} {
		s.Dir = t.TempDir()
		h := start(t, r, s)
		if e, err := r.Wait(t.Context(), h); err != nil || e.Code != 6 || e.Reason != "" || e.Usage.MaxMemory == 0 || e.Usage.CPU == 0 {
			t.Errorf("%+v ends with %+v, %v", s, e, err)
		}
		if rec := awaitRecord(t, h); rec.Code != 6 || rec.Stopped || rec.Fenced || rec.MaxRSS == 0 {
			t.Errorf("record %+v", rec)
		}
	}
}

// A recorded success counts before the engine sees the exit. Here the step forges its record and
// keeps running, and its container is still removed.
func TestPassedBeforeTheEngineSays(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	r := open(t, newConfig())
	_, e := run(t, r, runtime.Spec{Image: runtimetest.Image, Script: `cd /.slipway/exit; echo '{"Code":0}' > x; mv x exit.json; sleep 600`})
	if e.Code != 0 || e.Reason != "" {
		t.Errorf("ends with %+v", e)
	}
	left, err := r.List(t.Context())
	if err != nil || len(left) != 1 {
		t.Fatalf("containers %v, %v", left, err)
	}
	for _, h := range left {
		if running := cli(t, "inspect", "-f", "{{.State.Running}}", h.ID); strings.TrimSpace(running) != "true" {
			t.Errorf("running: %s", running)
		}
		if err := r.Remove(t.Context(), h); err != nil {
			t.Error(err)
		}
	}
	if left, err = r.List(t.Context()); err != nil || len(left) > 0 {
		t.Errorf("left: %v, %v", left, err)
	}
}

// The exit record supplies the outcome of a removed container, but only if the command had exited
// by itself.
func TestContainerRemoved(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	r := open(t, newConfig())
	ended := start(t, r, runtime.Spec{Image: runtimetest.Image, Script: "exit 7"})
	awaitRecord(t, ended)
	cli(t, "rm", "-f", ended.ID)
	if e, err := r.Wait(t.Context(), ended); err != nil || e.Code != 7 || e.Reason != "" || !strings.Contains(e.Message, "removed after the step had ended") {
		t.Errorf("removed after its end: %+v, %v", e, err)
	}
	running := start(t, r, runtime.Spec{Image: runtimetest.Image, Script: "sleep 600"})
	cli(t, "rm", "-f", running.ID)
	if e, err := r.Wait(t.Context(), running); err != nil || e.Reason != ci.ReasonInfra {
		t.Errorf("removed while it ran: %+v, %v", e, err)
	}
	// An external docker stop, then a removal: the command did not exit by itself.
	told := start(t, r, runtime.Spec{Image: runtimetest.Image, Script: "trap 'exit 0' TERM; touch /up; while :; do sleep 0.05; done"})
	for end := time.Now().Add(time.Minute); ; {
		if out := cli(t, "diff", told.ID); strings.Contains(out, "/up") {
			break
		}
		if time.Now().After(end) {
			t.Fatal("the step does not start")
		}
	}
	cli(t, "stop", told.ID)
	cli(t, "rm", told.ID)
	if e, err := r.Wait(t.Context(), told); err != nil || e.Reason != ci.ReasonInfra {
		t.Errorf("stopped from outside and removed: %+v, %v", e, err)
	}
}

// If the init exits before the command starts, its exit code is not the command's.
func TestInitEndedEarly(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	cfg := newConfig()
	cfg.Init = writeInit(t, "#!/bin/sh\nexit 2\n", 0o755)
	_, e := run(t, open(t, cfg), runtime.Spec{Image: runtimetest.Image, Script: "exit 0"})
	if e.Reason != ci.ReasonInfra {
		t.Errorf("ends with %+v, want reason infra", e)
	}
	// The step's own 2 has a record.
	if _, e := run(t, open(t, newConfig()), runtime.Spec{Image: runtimetest.Image, Script: "exit 2"}); e.Code != 2 || e.Reason != "" {
		t.Errorf("a step's own 2: %+v", e)
	}
}

// writeInit creates a file to use as the init.
func writeInit(t *testing.T, text string, mode os.FileMode) string {
	t.Helper()
	dir := t.TempDir()
	for _, d := range []string{dir, filepath.Dir(dir)} {
		if err := os.Chmod(d, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	path := filepath.Join(dir, "init")
	if err := os.WriteFile(path, []byte(text), mode); err != nil {
		t.Fatal(err)
	}
	return path
}

// If the engine cannot use the init, the step runs without it, and its log reports that.
func TestWithoutInit(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	for name, cfg := range map[string]docker.Config{
		"not there":      {Init: "/no/such/slipway-init"},
		"not executable": {Init: writeInit(t, "nothing", 0o644)},
		"another format": {Init: writeInit(t, "\x7fELF nothing", 0o755)},
		"none":           {InitProblem: "a reason"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			own := newConfig()
			cfg.Cluster, cfg.Agent = own.Cluster, own.Agent
			r := open(t, cfg)
			runs := 1
			if name == "another format" { // detected only after the start; the next step runs without the init
				runs = 2
				if _, e := run(t, r, runtime.Spec{Image: runtimetest.Image, Script: "exit 3"}); e.Reason != ci.ReasonInfra {
					t.Errorf("the first ends with %+v, want infra", e)
				}
			}
			for range runs {
				var s messageLog
				out, e := run(t, r, runtime.Spec{Image: runtimetest.Image, Script: "echo ran; exit 3", Say: s.say})
				if out != "ran\n" || e.Code != 3 || e.Reason != "" {
					t.Errorf("output %q, %+v; want a run as any other", out, e)
				}
				if len(s.lines) != 1 || !strings.Contains(s.lines[0], "runs without slipway-init (") || name == "none" && !strings.Contains(s.lines[0], "a reason") {
					t.Errorf("the step is told %q", s.lines)
				}
			}
			var s messageLog
			if _, e := run(t, r, runtime.Spec{Image: runtimetest.Image, Command: []string{"/no/such"}, Say: s.say}); e.Code != 127 || e.Message == "" {
				t.Errorf("a command that is not there: %+v", e)
			}
		})
	}
}

// An image whose user cannot access the init does not disable it for other images.
func TestInitOutOfReach(t *testing.T) {
	t.Parallel()
	denied := `exec: "/.slipway/init": stat /.slipway/init: permission denied`
	for _, c := range []struct {
		user, err string
		image     bool
	}{
		{"1000", denied, true},
		{"node:node", denied, true},
		{"", denied, false},
		{"0:0", denied, false},
		{"1000", `exec: "/.slipway/init": no such file or directory`, false},
	} {
		if got := docker.ShutOut(c.user, c.err); got != c.image {
			t.Errorf("user %q, %s: the image's trouble alone: %v", c.user, c.err, got)
		}
	}
}

// The init stops a container whose lease has expired, without a request to the engine.
func TestLease(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	r := open(t, newConfig())
	dir := filepath.Dir(writeInit(t, "", 0o644))
	renew := func() {
		if err := stepinit.WriteLease(dir, stepinit.Lease{Deadline: stepinit.Boottime() + 2*time.Second, Grace: 500 * time.Millisecond}); err != nil {
			t.Error(err)
		}
	}
	renew()
	// Renew the lease until the step is ready, however slow the engine is.
	renewed := lifecycle.NewTasks(t.Context())
	renewed.Go("renew", func(ctx context.Context) {
		for tick := time.Tick(100 * time.Millisecond); ctx.Err() == nil; <-tick {
			renew()
		}
	})
	h := start(t, r, runtime.Spec{
		Image: runtimetest.Image, Lease: dir,
		Script: "trap '' TERM; echo x > /.slipway/lease/lease && exit 1; setsid sh -c \"trap '' TERM; sleep 600\" & touch /.slipway/exit/ready; while :; do sleep 0.1; done",
	})
	for tick := time.Tick(10 * time.Millisecond); t.Context().Err() == nil; <-tick {
		if _, err := os.Stat(filepath.Join(h.Record, "ready")); err == nil {
			break
		}
	}
	if err := renewed.Stop(); err != nil {
		t.Error(err)
	}
	e, err := r.Wait(t.Context(), h)
	if err != nil || e.Reason != ci.ReasonSelfFenced || e.Code != 137 {
		t.Errorf("ends with %+v, %v; want self_fenced", e, err)
	}
	if rec := awaitRecord(t, h); !rec.Fenced {
		t.Errorf("record %+v", rec)
	}
}
