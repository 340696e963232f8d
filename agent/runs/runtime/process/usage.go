package process

import (
	"context"
	"path/filepath"
	"slices"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/cgroup"
	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/ci"
)

var _ runtime.Runtime = (*Runtime)(nil)

// Sample sums the usage of the step's processes. It prefers the cgroup's memory figure, which
// counts shared pages only once.
func (r *Runtime) Sample(_ context.Context, h runtime.Handle) (ci.Usage, error) {
	dir, err := r.dirOf(h)
	if err != nil {
		return ci.Usage{}, err
	}
	used, ok, err := stepinit.ReadUsed(dir)
	if err != nil {
		return ci.Usage{}, err
	}
	if !ok {
		return ci.Usage{}, ci.Errorf(ci.NotFound, "attempt %s has no process", h.Attempt)
	}
	u := ci.Usage{CPU: used.CPU, MaxMemory: used.Memory, ReadBytes: used.ReadBytes, WriteBytes: used.WriteBytes}
	var spec stepinit.Spec
	if err := readFile(dir, stepinit.SpecFile, &spec); err != nil {
		return u, err
	}
	if g := r.groups.memoryOf(spec); g.Memory != "" {
		if in, err := g.Usage(); err == nil {
			u.MaxMemory = in.MaxMemory
		}
	}
	return u, nil
}

// memoryOf returns the step's memory cgroup. Its directory is empty if the step has none.
func (g groups) memoryOf(spec stepinit.Spec) cgroup.Group {
	dir := g.controllerDir("memory", spec.Cgroups)
	return cgroup.Group{Memory: dir, Unified: spec.Unified}
}

// controllerDir returns the entry of dirs that belongs to a controller, or "".
func (g groups) controllerDir(controller string, dirs []string) string {
	parent := g.parents[controller]
	i := slices.IndexFunc(dirs, func(dir string) bool { return parent != "" && filepath.Dir(dir) == parent })
	if i < 0 {
		return ""
	}
	return dirs[i]
}
