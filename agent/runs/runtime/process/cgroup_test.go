package process

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The agent's cgroup must not delegate controllers: it has processes, and must accept a restarted
// agent while steps run.
func TestUnifiedGroupsAreBesideTheAgents(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		root          bool   // the slice is the root of all groups
		has, of       string // controllers that the steps' group has, and those that it should delegate
		limits        []string
		slice, reason string
	}{
		"delegated": {has: "cpuset cpu io memory pids\n", of: "+cpu +memory +pids", limits: []string{"cpu", "memory", "pids"}},
		"at the root": {
			root: true, has: "cpu memory pids\n", of: "+cpu +memory +pids", limits: []string{"cpu", "memory", "pids"},
			slice: "+cpu +memory +pids",
		},
		"without cpu": {has: "memory pids\n", of: "+memory +pids", limits: []string{"memory", "pids"}, reason: "delegates only [memory pids]"},
		"with none":   {has: "\n", reason: "delegates only []"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			slice := t.TempDir()
			files := map[string]string{
				"cgroup.procs": "", "cgroup.type": "domain\n", "cgroup.controllers": "cpu memory pids\n",
				"agent.service/cgroup.procs": "1\n", "slipway/cgroup.controllers": tt.has,
			}
			if tt.root {
				delete(files, "cgroup.type")
			}
			for file, text := range files {
				path := filepath.Join(slice, file)
				if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			g := groups{parents: map[string]string{}}
			g.useV2(slice)
			if got := g.limits(); !slices.Equal(got, tt.limits) || !strings.Contains(g.reason, tt.reason) || (tt.reason == "") != (g.reason == "") {
				t.Errorf("limits %v, reason %q; want %v, %q", got, g.reason, tt.limits, tt.reason)
			}
			for dir, want := range map[string]string{"": tt.slice, "agent.service": "", "slipway": tt.of} {
				got, err := os.ReadFile(filepath.Join(slice, dir, "cgroup.subtree_control"))
				if string(got) != want || (err == nil) != (want != "") {
					t.Errorf("%q hands down %q, %v; want %q", dir, got, err, want)
				}
			}
		})
	}
}

// The kernel refuses a quota below a hundredth of a core, and with it the step.
func TestLeastCPU(t *testing.T) {
	t.Parallel()
	for milli, want := range map[int64]string{1: "1000 100000", 10: "1000 100000", 500: "50000 100000"} {
		got := groups{unified: true}.wanted(runtime.Spec{Resources: ci.Resources{MilliCPU: milli}})
		if len(got) != 1 || got[0].files[0].value != want {
			t.Errorf("%d thousandths of a core: %+v, want %s", milli, got, want)
		}
	}
}
