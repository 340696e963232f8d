package cgroup

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/shared/ci"
)

// A hierarchy of plain folders takes the same writes.
func TestBudgets(t *testing.T) {
	t.Parallel()
	want := ci.Resources{MilliCPU: 1500, Memory: 1 << 20, Pids: 10}
	for name, c := range map[string]struct {
		mounts string
		files  map[string]string
	}{
		"version 1": {
			"cgroup %[1]s/m cgroup rw,nosuid,memory 0 0\ncgroup %[1]s/p cgroup rw,pids 0 0\ncgroup %[1]s/c cgroup rw,cpu,cpuacct 0 0\ncgroup2 %[1]s/u cgroup2 rw 0 0\n",
			map[string]string{"m/slipway/a/memory.limit_in_bytes": "1048576", "p/slipway/a/pids.max": "18"},
		},
		"version 2": {
			"cgroup2 %[1]s/u cgroup2 rw,nsdelegate 0 0\n",
			map[string]string{
				"u/slipway/a/memory.max": "1048576", "u/slipway/a/pids.max": "18", "u/slipway/a/cpu.max": "150000 100000",
				"u/cgroup.subtree_control": "+memory +pids +cpu", "u/slipway/cgroup.subtree_control": "+memory +pids +cpu",
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			for _, sub := range []string{"m", "p", "c", "u"} {
				if err := os.Mkdir(filepath.Join(dir, sub), 0o755); err != nil {
					t.Fatal(err)
				}
			}
			file := filepath.Join(dir, "mounts")
			if err := os.WriteFile(file, fmt.Appendf(nil, c.mounts, dir), 0o644); err != nil {
				t.Fatal(err)
			}
			b, err := openBudgets(file)
			if err != nil {
				t.Fatal(err)
			}
			for range 2 {
				if err := b.Make(t.Context(), "a", want, 8); err != nil {
					t.Fatal(err)
				}
			}
			if got := b.Parent("a"); got != "/slipway/a" {
				t.Errorf("parent %q", got)
			}
			for name, text := range c.files {
				if got, err := os.ReadFile(filepath.Join(dir, name)); string(got) != text {
					t.Errorf("%s holds %q (%v), want %q", name, got, err, text)
				}
			}
		})
	}
	if _, err := openBudgets(filepath.Join(t.TempDir(), "none")); err == nil {
		t.Error("there are groups where nothing is mounted")
	}
}

// Systemd gets the same limits as a group, under the names of its own properties.
func TestSliceOf(t *testing.T) {
	t.Parallel()
	b := &Budgets{roots: map[string]string{"": "/sys/fs/cgroup"}, unified: true, slices: true}
	if b.Parent("a") != "slipway-a.slice" || b.dir("", "a") != "/sys/fs/cgroup/slipway.slice/slipway-a.slice" {
		t.Errorf("parent %q in %q", b.Parent("a"), b.dir("", "a"))
	}
	limits := func() map[string]any {
		got := map[string]any{}
		for _, p := range b.properties(ci.Resources{MilliCPU: 1500, Memory: 1 << 20, Pids: 10}, 8) {
			got[p.Name] = p.Value.Value()
		}
		delete(got, "Description")
		return got
	}
	want := map[string]any{"MemoryMax": uint64(1 << 20), "TasksMax": uint64(18), "CPUQuotaPerSecUSec": uint64(1_500_000)}
	if diff := cmp.Diff(want, limits()); diff != "" {
		t.Error(diff)
	}
	b.unified = false // where a child with more cores than its parent is refused
	delete(want, "CPUQuotaPerSecUSec")
	if diff := cmp.Diff(want, limits()); diff != "" {
		t.Error(diff)
	}
}

// Of a group's name its owner knows the attempt, and nobody else's.
func TestWhoseGroup(t *testing.T) {
	t.Parallel()
	for _, slices := range []bool{false, true} {
		b, other := &Budgets{owner: "1_", slices: slices}, &Budgets{owner: "2_", slices: slices}
		for parent, want := range map[string]ci.AttemptID{b.Parent("a"): "a", other.Parent("a"): "", "": "", "/docker": "", "system.slice": ""} {
			if got := b.Attempt(parent); got != want {
				t.Errorf("%q is of attempt %q, want %q", parent, got, want)
			}
		}
	}
}
