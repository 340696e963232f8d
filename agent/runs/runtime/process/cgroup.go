package process

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/cgroup"
)

// controllers are the cgroup controllers that enforce resource limits.
var controllers = []string{"cpu", "memory", "pids"}

// groups describes where the agent can create cgroups.
type groups struct {
	unified bool              // version 2
	parents map[string]string // controller to parent directory; all equal in v2
	reason  string            // why some controllers are unavailable
}

func (g groups) limits() []string {
	var out []string
	for _, c := range controllers {
		if g.parents[c] != "" {
			out = append(out, c)
		}
	}
	return out
}

// findGroups finds the agent's own cgroups, and the controllers for which it may create child
// groups. parent is Config.Cgroup.
func findGroups(parent string) groups {
	g := groups{parents: map[string]string{}}
	if parent == "-" {
		g.reason = "control groups are switched off"
		return g
	}
	points, err := cgroup.Mounts()
	if err != nil {
		g.reason = err.Error()
		return g
	}
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		g.reason = err.Error()
		return g
	}
	for line := range bytes.Lines(own) {
		f := strings.SplitN(strings.TrimSpace(string(line)), ":", 3)
		if len(f) != 3 {
			continue
		}
		for _, c := range strings.Split(f[1], ",") {
			if point := points[c]; point != "" && c != "" && slices.Contains(controllers, c) {
				g.useV1(c, filepath.Join(point, f[2]))
			}
		}
		if point := points[""]; f[1] == "" && point != "" && parent == "" {
			parent = filepath.Join(point, filepath.Dir(f[2]))
		}
	}
	if len(g.parents) == 0 && parent != "" {
		g.useV2(parent)
	}
	if len(g.parents) < len(controllers) && g.reason == "" {
		g.reason = "the agent may not create control groups here"
	}
	return g
}

// useV1 records dir as a controller's parent if it is writable.
func (g *groups) useV1(controller, dir string) {
	if unix.Access(dir, unix.W_OK) != nil {
		g.reason = "the agent may not write to " + dir
		return
	}
	g.parents[controller] = dir
}

// stepsGroup is the parent of all steps' groups of version 2.
const stepsGroup = "slipway"

// useV2 creates stepsGroup in dir, by default the parent of the agent's cgroup. It cannot be inside
// the agent's cgroup: a group that delegates the memory controller accepts no processes, so a
// service manager could not restart the agent while steps run.
func (g *groups) useV2(dir string) {
	procs := filepath.Join(dir, "cgroup.procs") // must be writable to move a process between groups below dir
	if unix.Access(procs, unix.W_OK) != nil {
		g.reason = "the agent may not write to " + procs
		return
	}
	if !exists(filepath.Join(dir, "cgroup.type")) { // only the root cgroup, which may both delegate and hold processes
		if _, err := enableControllers(dir); err != nil {
			g.reason = err.Error()
			return
		}
	}
	steps := filepath.Join(dir, stepsGroup)
	if err := os.Mkdir(steps, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
		g.reason = fmt.Sprintf("cannot create the control group of all steps: %v", err)
		return
	}
	enabled, err := enableControllers(steps)
	if err != nil {
		g.reason = err.Error()
		return
	}
	g.unified = true
	for _, c := range enabled {
		g.parents[c] = steps
	}
	if len(enabled) < len(controllers) {
		g.reason = fmt.Sprintf("of the controllers %v, %s delegates only %v", controllers, dir, enabled)
	}
}

// enableControllers delegates the needed controllers that dir has to its children, and returns them.
func enableControllers(dir string) (enabled []string, err error) {
	b, err := os.ReadFile(filepath.Join(dir, "cgroup.controllers"))
	if err != nil {
		return nil, fmt.Errorf("cannot find the controllers of a control group: %w", err)
	}
	for _, c := range strings.Fields(string(b)) {
		if slices.Contains(controllers, c) {
			enabled = append(enabled, c)
		}
	}
	if len(enabled) == 0 {
		return nil, nil
	}
	if err := os.WriteFile(filepath.Join(dir, "cgroup.subtree_control"), []byte("+"+strings.Join(enabled, " +")), 0o644); err != nil {
		return nil, fmt.Errorf("cannot delegate controllers from a control group: %w", err)
	}
	return enabled, nil
}

// create creates the cgroups for a step's limits and returns their directories, also after an
// error. It skips limits that cannot be enforced.
func (g groups) create(s runtime.Spec) ([]string, error) {
	var dirs []string
	for _, l := range g.wanted(s) {
		parent := g.parents[l.controller]
		if parent == "" {
			continue
		}
		dir := filepath.Join(parent, "slipway-"+string(s.Attempt))
		if err := os.Mkdir(dir, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
			return dirs, err
		}
		if !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
		for _, kv := range l.files {
			err := os.WriteFile(filepath.Join(dir, kv.name), []byte(kv.value), 0o644)
			if err != nil && !kv.optional {
				return dirs, err
			}
		}
	}
	return dirs, nil
}

type limit struct {
	controller string
	files      []setting
}

type setting struct {
	name, value string
	optional    bool // the kernel may lack it
}

// The CPU period and the kernel's minimum quota, in microseconds.
const (
	cpuPeriod   = 100_000
	minCPUQuota = 1_000
)

func (g groups) wanted(s runtime.Spec) []limit {
	var out []limit
	num := func(n int64) string { return strconv.FormatInt(n, 10) }
	if n := s.Resources.Memory; n > 0 {
		files := []setting{{"memory.limit_in_bytes", num(n), false}, {"memory.memsw.limit_in_bytes", num(n), true}}
		if g.unified {
			files = []setting{{"memory.max", num(n), false}, {"memory.swap.max", "0", true}}
		}
		out = append(out, limit{"memory", files})
	}
	if n := s.Resources.Pids; n > 0 {
		out = append(out, limit{"pids", []setting{{"pids.max", num(n), false}}})
	}
	if n := s.Resources.MilliCPU; n > 0 {
		quota := num(max(n*cpuPeriod/1000, minCPUQuota))
		files := []setting{{"cpu.cfs_period_us", num(cpuPeriod), false}, {"cpu.cfs_quota_us", quota, false}}
		if g.unified {
			files = []setting{{"cpu.max", quota + " " + num(cpuPeriod), false}}
		}
		out = append(out, limit{"cpu", files})
	}
	return out
}

// removeGroups deletes what create made.
func removeGroups(ctx context.Context, dirs []string) error {
	for _, dir := range dirs {
		if err := cgroup.Remove(ctx, dir); err != nil {
			return err
		}
	}
	return nil
}
