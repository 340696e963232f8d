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

	"github.com/slipway-ci/slipway/agent/runtime"
	"github.com/slipway-ci/slipway/agent/runtime/cgroup"
)

// controllers that limits need.
var controllers = []string{"cpu", "memory", "pids"}

// groups is where control groups may be made.
type groups struct {
	unified bool              // version 2
	parents map[string]string // controller to folder; of version 2 all the same
	reason  string            // why some are missing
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

// findGroups looks at where this process stands in the control groups and which
// of them it may divide.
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
				g.take(c, filepath.Join(point, f[2]))
			}
		}
		if point := points[""]; f[1] == "" && point != "" && parent == "" {
			parent = filepath.Join(point, filepath.Dir(f[2]))
		}
	}
	if len(g.parents) == 0 && parent != "" {
		g.takeUnified(parent)
	}
	if len(g.parents) < len(controllers) && g.reason == "" {
		g.reason = "the agent may not create control groups here"
	}
	return g
}

// take notes a controller whose folder is writable.
func (g *groups) take(controller, dir string) {
	if unix.Access(dir, unix.W_OK) != nil {
		g.reason = "the agent may not write to " + dir
		return
	}
	g.parents[controller] = dir
}

// stepsGroup is the parent of all steps' groups of version 2.
const stepsGroup = "slipway"

// takeUnified makes the parent of the steps' groups in dir, which is that of the agent's own
// group. It cannot be below the latter: what hands memory down takes no process in, so that a
// service manager could not start the agent again while its steps live on.
func (g *groups) takeUnified(dir string) {
	procs := filepath.Join(dir, "cgroup.procs") // whoever moves a process between two groups below needs it
	if unix.Access(procs, unix.W_OK) != nil {
		g.reason = "the agent may not write to " + procs
		return
	}
	if !exists(filepath.Join(dir, "cgroup.type")) { // the root of all, which alone may hold processes as well
		if _, err := handDown(dir); err != nil {
			g.reason = err.Error()
			return
		}
	}
	steps := filepath.Join(dir, stepsGroup)
	if err := os.Mkdir(steps, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
		g.reason = fmt.Sprintf("cannot create the control group of all steps: %v", err)
		return
	}
	given, err := handDown(steps)
	if err != nil {
		g.reason = err.Error()
		return
	}
	g.unified = true
	for _, c := range given {
		g.parents[c] = steps
	}
	if len(given) < len(controllers) {
		g.reason = fmt.Sprintf("of the controllers %v, %s delegates only %v", controllers, dir, given)
	}
}

// handDown lets the groups below dir have those of the controllers that dir has.
func handDown(dir string) (given []string, err error) {
	b, err := os.ReadFile(filepath.Join(dir, "cgroup.controllers"))
	if err != nil {
		return nil, fmt.Errorf("cannot find the controllers of a control group: %w", err)
	}
	for _, c := range strings.Fields(string(b)) {
		if slices.Contains(controllers, c) {
			given = append(given, c)
		}
	}
	if len(given) == 0 {
		return nil, nil
	}
	if err := os.WriteFile(filepath.Join(dir, "cgroup.subtree_control"), []byte("+"+strings.Join(given, " +")), 0); err != nil {
		return nil, fmt.Errorf("cannot delegate controllers from a control group: %w", err)
	}
	return given, nil
}

// create makes the groups that the step's resources need and returns their
// folders; none when it has no limits, or where none can be kept.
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
			err := os.WriteFile(filepath.Join(dir, kv.name), []byte(kv.value), 0)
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

// In microseconds; the kernel takes no smaller quota.
const (
	cpuPeriod = 100_000
	cpuLeast  = 1_000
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
		quota := num(max(n*cpuPeriod/1000, cpuLeast))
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
