package checkout

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/filetimes"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The files of a step are newer than what was built in a cache while it waited for that, and
// git takes them for unchanged all the same.
func TestDate(t *testing.T) {
	t.Parallel()
	repo, _, second := repository(t)
	m := New(Config{Dir: t.TempDir(), Paths: true})
	ws, err := m.Prepare(t.Context(), Request{Attempt: "a", Tenant: "t", Workflow: "w", Step: "s", Source: ci.Source{Repo: repo, SHA: second}}, quiet)
	if err != nil {
		t.Fatal(err)
	}
	file, old := filepath.Join(ws.Dir, "b", "c.txt"), time.Now().Add(-time.Minute)
	if err := os.Chtimes(file, old, old); err != nil {
		t.Fatal(err)
	}
	built := time.Now()
	if err := m.Date(t.Context(), "a"); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(file); err != nil || info.ModTime().Before(built) {
		t.Errorf("the file has the time %s, and what was built %s: %v", info.ModTime(), built, err)
	}
	gitIn(t, ws.Dir, "diff-index", "--quiet", "HEAD") // which reads no file
}

// BuildKit takes two files with one name, size and time for equal.
func TestDateGivesEachFileItsOwnTime(t *testing.T) {
	t.Parallel()
	repo, _, second := repository(t)
	m := New(Config{Dir: t.TempDir(), Paths: true})
	ws, err := m.Prepare(t.Context(), Request{Attempt: "a", Tenant: "t", Workflow: "w", Step: "s", Source: ci.Source{Repo: repo, SHA: second}}, quiet)
	if err != nil {
		t.Fatal(err)
	}
	inputs := []string{"1-input", "0-input"}
	for _, name := range inputs {
		err = errors.Join(err, os.WriteFile(filepath.Join(ws.Dir, name), nil, 0o644))
	}
	err = errors.Join(err, filetimes.Touch(ws.Dir, inputs), m.Date(t.Context(), "a"))
	if err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	var previous time.Time
	for _, name := range append([]string{"a.txt", "b/c.txt"}, inputs...) {
		info, err := os.Stat(filepath.Join(ws.Dir, name))
		if err != nil {
			t.Fatal(err)
		}
		if !info.ModTime().After(previous) || info.ModTime().After(now) {
			t.Errorf("%s has the time %s, want one between %s and %s", name, info.ModTime(), previous, now)
		}
		previous = info.ModTime()
	}
}

// A step has the history as a clone has it: tags to describe the commit by, and the branches
// that it may be compared with.
func TestRefs(t *testing.T) {
	t.Parallel()
	repo, first, second := repository(t)
	gitIn(t, repo, "tag", "v1", first)
	gitIn(t, repo, "branch", "stable", first)
	m := New(Config{Dir: t.TempDir(), Paths: true})
	ws, err := m.Prepare(t.Context(), Request{Attempt: "a", Tenant: "t", Workflow: "w", Step: "s", Source: ci.Source{Repo: repo, SHA: second}}, quiet)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := m.gitOutput(t.Context(), ws.Dir, "describe", "--tags"); err != nil || got != "v1-1-g"+second[:7] {
		t.Errorf("describe: %q, %v", got, err)
	}
	if got, err := m.gitOutput(t.Context(), ws.Dir, "diff", "--name-only", "origin/stable...HEAD"); err != nil || got != "a.txt\nb/c.txt" {
		t.Errorf("changed since the branch: %q, %v", got, err)
	}
}
