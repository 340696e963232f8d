package checkout

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func mustLease(t *testing.T, m *Manager, req Request) string {
	t.Helper()
	dir, err := m.Lease(req)
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestWorkspaceNamesAreOrdinary(t *testing.T) {
	t.Parallel()
	ordinary := regexp.MustCompile(`^/data/work/t(/[a-zA-Z0-9][\w.-]{0,90}){2}$`)
	special := regexp.MustCompile(`node_modules|\.\.|\.evicted`)
	for name, text := range map[string]string{
		"plain":             "test",
		"matrix":            "test[node=~22,os=a b]",
		"shard":             "test[1/4]",
		"file of Actions":   ".github/workflows/ci.yml",
		"leading emoji":     "🚀 Release",
		"only dots":         "..",
		"empty":             "",
		"ellipsis":          "build...",
		"package directory": "install-node_modules",
		"test directory":    "__tests__",
		"mark of a sweep":   swept + "test",
		"mark of eviction":  "test" + evicted,
		"long":              strings.Repeat("_a", 200),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := New(Config{Dir: "/data"})
			var dirs []string
			for slot := range 12 {
				dir := mustLease(t, m, Request{Attempt: ci.AttemptID(fmt.Sprint(slot)), Tenant: "t", Workflow: text, Step: text})
				if !ordinary.MatchString(dir) || special.MatchString(dir) || slices.Contains(dirs, dir) {
					t.Errorf("got %s after %q", dir, dirs)
				}
				dirs = append(dirs, dir)
				if filepath.Base(dir) != filepath.Base(dirs[0]) {
					t.Errorf("%s has another base name than %s", dir, dirs[0])
				}
			}
		})
	}
}

func TestSlotsAndWorkflowsShareNoWorkspace(t *testing.T) {
	t.Parallel()
	m := New(Config{Dir: "/data"})
	var got []string
	for i, workflow := range []string{"ci", "ci-2", "ci", "ci-3"} {
		got = append(got, mustLease(t, m, Request{Attempt: ci.AttemptID(fmt.Sprint(i)), Tenant: "2", Workflow: workflow, Step: "s"}))
	}
	want := []string{"/data/work/2/ci/s", "/data/work/2/ci-2/s", "/data/work/2/ci-3/s", "/data/work/2/ci-3-2/s"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// Up to version 0.6.0, the slot was a suffix of the step.
func TestSweepsCoverBothLayouts(t *testing.T) {
	t.Parallel()
	for name, sweep := range map[string]func(*Manager) error{
		"at the start": (*Manager).Sweep,
		"periodic":     func(m *Manager) error { return m.Reclaim(func(ci.AttemptID) bool { return true }) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := New(Config{Dir: t.TempDir()})
			adopted := map[string]bool{"work/t/w/s~2": true, "work/t/w/s~3": false, "work/t/w-2/s": true, "work/t/w-3/s": false}
			for dir, held := range adopted {
				write(t, filepath.Join(m.cfg.Dir, dir, "file"), "x")
				if held {
					m.Adopt(ci.AttemptID(dir), Workspace{Dir: filepath.Join(m.cfg.Dir, dir)})
				}
			}
			err := sweep(m)
			if err != nil {
				t.Fatal(err)
			}
			for dir, held := range adopted {
				_, err = os.Stat(filepath.Join(m.cfg.Dir, dir, "file"))
				if (err == nil) != held {
					t.Errorf("%s, adopted %t: %v", dir, held, err)
				}
			}
		})
	}
}
