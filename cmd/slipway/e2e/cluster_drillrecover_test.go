//go:build e2e && chaos

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestE2EDrillRecover: two of three data folders are lost. The third goes on alone by
// the commands of docs/operate/runbooks.md, two new coordinators join it, and every run that
// was acknowledged is there.
//
//test:suite drills
//test:once
func TestE2EDrillRecover(t *testing.T) {
	t.Parallel()
	c := newCouncil(t)
	for _, zone := range []string{"z1", "z2", "z3"} {
		c.add(zone, 3)
	}
	for _, s := range c.seats {
		s.ready()
	}
	_, leader := c.agreed(c.seats, 3, 3)
	workflow := filepath.Join(c.home, "w.yaml")
	if err := os.WriteFile(workflow, []byte("steps: [{id: a, executor: process, run: 'true'}]\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	var runs []string
	for range 10 {
		runs = append(runs, strings.TrimSpace(c.must(leader.URL, "run", "-f", workflow, "-o", "name")))
	}
	survivor := without(c.seats, leader)[0]
	has := func() bool {
		out := c.must(survivor.URL, "runs", "ls", "-o", "name")
		for _, run := range runs {
			if !strings.Contains(out, run) {
				return false
			}
		}
		return true
	}
	c.eventually("the survivor is up to date", has)
	verb := []string{"cluster", "recover", "--data-dir", survivor.dir}
	if out, code := c.slipway("", append(verb, "--yes")...); code == 0 || !strings.Contains(out, "in use") {
		t.Errorf("recovered a coordinator that runs: %d, %s", code, out)
	}

	begun := time.Now()
	lost := without(c.seats, survivor)
	for _, s := range lost {
		s.end(syscall.SIGKILL)
		if err := os.RemoveAll(s.dir); err != nil {
			t.Fatal(err)
		}
	}
	survivor.end(syscall.SIGTERM)
	c.seats = append([]*seat{survivor}, lost...) // the first one has the token
	if out := c.must("", append(verb, "--dry-run")...); !strings.Contains(out, survivor.Node) || !strings.Contains(out, "term") || !strings.Contains(out, leader.Node) {
		t.Errorf("a look: %s", out)
	}
	if out, code := c.slipway("", verb...); code != 2 || !strings.Contains(out, "--yes") {
		t.Errorf("recovered without asking: %d, %s", code, out)
	}
	c.must("", append(verb, "--yes")...)
	survivor.start()
	survivor.ready()
	c.must(survivor.URL, "run", "-f", workflow)
	t.Logf("one coordinator takes runs again %s after the loss of the others", time.Since(begun).Round(time.Millisecond))
	now := []*seat{survivor, c.add("z2", 3), c.add("z3", 3)}
	for _, s := range now {
		s.ready()
	}
	st, _ := c.agreed(now, 3, 3)
	t.Logf("three coordinators are a cluster again after %s", time.Since(begun).Round(time.Millisecond))
	if st.Epoch != "2" || st.Tolerates != 1 {
		t.Errorf("the cluster says %+v", st)
	}
	if !has() {
		t.Error("a run that was acknowledged is lost")
	}
}
