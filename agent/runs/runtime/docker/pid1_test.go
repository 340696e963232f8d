package docker_test

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/runtimetest"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// A shell that waits for a program does not make a cancel take the whole grace.
func TestStopSleeping(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	r := open(t, newConfig())
	for _, s := range []runtime.Spec{
		{Script: "echo up; sleep 300; echo no"},
		{Command: []string{"sh", "-c", "echo up; sleep 300; echo no"}},
		{Image: derive(t, "USER 1234", "ENTRYPOINT echo up; sleep 300; echo no")},
	} {
		if s.Image == "" {
			s.Image = runtimetest.Image
		}
		h := start(t, r, s)
		var out text
		up := runtimetest.Each(func(rec runtime.Record) error {
			if err := out.Write(rec); err != nil || string(rec.Data) != "up" {
				return err
			}
			return r.Stop(t.Context(), h, "SIGTERM", time.Minute) // after the grace the exit code would be 137
		})
		if err := r.Logs(t.Context(), h, "", up); err != nil {
			t.Error(err)
		}
		e, err := r.Wait(t.Context(), h)
		if err != nil || e.Code != 143 || out.String() != "up\n" {
			t.Errorf("%+v ends with %+v, %v, output %q; want 143", s, e, err, out.String())
		}
	}
}

// A step's process is not pid 1: signals terminate it, and the init reaps its orphans.
func TestNoPid1(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	r := open(t, newConfig())
	for script, code := range map[string]int{
		"kill -SEGV $$; exit 0": 139,
		"kill -TERM $$; exit 0": 143,
		"(setsid sleep 0 & echo $! > /p); while kill -0 $(cat /p); do sleep 0.05; done; exit 4": 4,
		// The step's own exit code 127 gets no message.
		"exit 127": 127,
	} {
		if _, e := run(t, r, runtime.Spec{Image: runtimetest.Image, Script: script}); e.Code != code || e.Reason != "" || e.Message != "" {
			t.Errorf("%q ends with %+v, want code %d", script, e, code)
		}
	}
}

// The init needs nothing of the image.
func TestInitInBareImage(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	r := open(t, newConfig())
	image := derive(t, "FROM scratch", "COPY --from=0 /bin/busybox /busybox", "USER 1234:5678", `ENTRYPOINT ["/busybox", "echo"]`, `CMD ["two", "words"]`)
	if out, e := run(t, r, runtime.Spec{Image: image}); e.Code != 0 || out != "two words\n" {
		t.Errorf("%q, %+v", out, e)
	}
	if out, e := run(t, r, runtime.Spec{Image: image, Command: []string{"/busybox", "false"}}); e.Code != 1 || out != "" {
		t.Errorf("%q, %+v", out, e)
	}
	if out, e := run(t, r, runtime.Spec{Image: image, Script: "exit 5", Shell: []string{"/busybox", "sh"}}); e.Code != 5 || out != "" {
		t.Errorf("%q, %+v", out, e)
	}
	_, e := run(t, r, runtime.Spec{Image: image, Command: []string{"/.slipway"}})
	if e.Code != 126 || !strings.HasPrefix(e.Message, `cannot start "/.slipway" in image `+image+": ") {
		t.Errorf("a folder for a program: %+v", e)
	}
}

// All steps of an agent share one init: none can write it.
func TestInitReadOnly(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	cfg := newConfig()
	before, err := os.ReadFile(cfg.Init)
	if err != nil {
		t.Fatal(err)
	}
	_, e := run(t, open(t, cfg), runtime.Spec{Image: runtimetest.Image, Script: "echo bad > /.slipway/init"})
	if after, err := os.ReadFile(cfg.Init); e.Code == 0 || err != nil || string(after) != string(before) {
		t.Errorf("a step wrote the init: %+v, %v", e, err)
	}
}

// An image's own init system runs as pid 1, and the step's log reports that.
func TestOwnInit(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	image := derive(t, `RUN printf '#!/bin/sh\necho "pid $$"\nexit 3\n' > /init && chmod +x /init`, `ENTRYPOINT ["/init"]`)
	var said []string
	out, e := run(t, open(t, newConfig()), runtime.Spec{Image: image, Say: func(line string) { said = append(said, line) }})
	if out != "pid 1\n" || e.Code != 3 || len(said) != 1 || !strings.Contains(said[0], "/init must be the first process itself") {
		t.Errorf("ends with %+v, log %q, told %q", e, out, said)
	}
}
