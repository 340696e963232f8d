//go:build e2e

package e2e

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"
)

// TestE2ERetention lets a finished run leave the state for the bucket, and finds it
// as it was: listed, shown, its log and artifact read, and retried until it passes.
//
//test:suite e2e core
//test:once
func TestE2ERetention(t *testing.T) {
	t.Parallel()
	f := startFleet(t, failpoints(t), noDocker(), withEnv("SLIPWAY_TEST_RETENTION=1s"))
	mended := f.path("mended")
	text := fmt.Sprintf(head+`
steps:
- { id: build, run: 'echo built; echo app > app', artifacts: [{ paths: [app] }] }
- { id: test, run: 'echo tested; test -e %s' }
`, mended)
	r := f.run(text, "--idempotency-key", "once")
	r.ends(t, 1, "build=passed test=failed(exit_code)")
	f.eventually("the run leaves the state", func() bool {
		return strings.Contains(f.must("cluster", "log").stdout, "run.archive")
	})
	timed := func(what string, act func()) {
		began := time.Now()
		act()
		t.Logf("%s of an archived run: %s", what, time.Since(began).Round(time.Millisecond))
	}
	timed("runs show", func() {
		if got := f.show(r.ID); !reflect.DeepEqual(got, r) {
			t.Errorf("it is shown as\n%+v\nand was\n%+v", got, r)
		}
	})
	timed("runs ls", func() {
		if out := f.must("runs", "ls", "--state", "failed").stdout; !strings.Contains(out, r.ID[len(r.ID)-8:]) {
			t.Errorf("it is not listed:\n%s", out)
		}
	})
	timed("logs", func() {
		if out := f.rawLog(r.ID + "/test"); out != "tested\n" {
			t.Errorf("its log is %q", out)
		}
	})
	if out := f.must("artifact", "ls", r.ID).stdout; !strings.Contains(out, "app") {
		t.Errorf("its artifacts are\n%s", out)
	}
	f.must("step", "show", r.ID+"/test")
	if again := f.submit(text, "--idempotency-key", "once"); again.ID != r.ID {
		t.Errorf("submitted again with its key, it is run %s", again.ID)
	}
	if res := f.do("runs", "show", strings.Repeat("0", len(r.ID))); res.code == 0 || !strings.Contains(res.stderr, "there is no run") {
		t.Errorf("a wrong id: %s", res)
	}
	f.must("run", "-f", f.workflow("name: touch\n"+head+"\nsteps:\n- { id: s, run: 'touch "+mended+"' }\n"), "--follow")
	timed("runs retry", func() { f.must("runs", "retry", r.ID) })
	r = f.wait(r.ID)
	r.ends(t, 0, "build=passed test=passed")
	if r.tries() != "build=1 test=2" || r.Round != 2 {
		t.Errorf("attempts %s, round %d", r.tries(), r.Round)
	}
}
