//go:build e2e

package e2e

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
)

// TestE2EEvents follows the events of a fleet that is killed and started again:
// what was printed is what there was, once and in order.
//
//test:once
func TestE2EEvents(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker(), onePort(t)) // whoever follows finds the second fleet where the first was
	once := func() { f.run(head+"\nsteps:\n- { id: hello, run: echo hello }\n").ends(t, 0, "hello=passed") }
	s := f.begin("events", "--follow", "--from", "0", "-o", "jsonl")
	once()
	f.kill()
	f.restart()
	once()
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("followed: %s\n%s", s.stdout.String(), s.stderr.String())
		}
	})
	f.eventually("both runs are over for who follows", func() bool {
		return strings.Count(s.stdout.String(), `"kind":"run.finished"`) == 2
	})
	followed, listed := cursors(t, s.stdout.String()), cursors(t, f.must("events", "-o", "jsonl").stdout)
	n := min(len(followed), len(listed)) // later ones may have come meanwhile
	if n < 20 || !slices.Equal(followed[:n], listed[:n]) {
		t.Errorf("followed %q\nlisted %q", followed, listed)
	}
	if out := f.must("events", "--kind", "run.finished").stdout; strings.Count(out, "passed") != 2 {
		t.Errorf("the table is\n%s", out)
	}
}

// cursors are those of lines of events.
func cursors(t *testing.T, lines string) (out []string) {
	t.Helper()
	for line := range strings.Lines(lines) {
		var e struct{ Cursor string }
		if err := json.Unmarshal([]byte(line), &e); err != nil {
			t.Fatalf("%q: %v", line, err)
		}
		out = append(out, e.Cursor)
	}
	return out
}
