package cgroup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	systemd "github.com/coreos/go-systemd/v22/dbus"
	"github.com/godbus/dbus/v5"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	innerName = "engine"
	// maxDescendants bounds the kernel memory that empty groups take.
	maxDescendants = "4096"
	cpuPeriod      = 100_000 // microseconds
	// scopeTimeout bounds how long systemd may take to start a scope.
	scopeTimeout = time.Minute
)

// Nest is the pair of groups of a private engine. Root owns the outer group, which has the
// limits and also holds the containers of the engine's steps. The inner group is delegated to
// the engine, which therefore cannot raise the limits.
//
// Under systemd, the outer group is a slice, whose controllers systemd resets whenever it likes.
// The inner group therefore lies in a scope with Delegate=yes, which lasts as long as its processes.
type Nest struct {
	b   *Budgets
	id  ci.AttemptID
	uid *int // of the inner group's owner; set by Create
}

// Nest returns the groups with this name, which must not contain a dash. It creates nothing.
func (b *Budgets) Nest(name string) Nest { return Nest{b, ci.AttemptID(name), new(int)} }

// Parent is the outer group in the form that the host's engine accepts.
func (n Nest) Parent() string { return n.b.Parent(n.id) }

// hierarchies returns one controller of each mounted hierarchy.
func (n Nest) hierarchies() []string {
	byPoint := map[string]string{}
	for controller, point := range n.b.roots {
		byPoint[point] = controller
	}
	return slices.Sorted(maps.Values(byPoint))
}

func (n Nest) outer(controller string) string {
	if n.b.unified {
		controller = ""
	}
	return n.b.dir(controller, n.id)
}

func (n Nest) scope() string { return strings.TrimSuffix(n.b.slice(n.id), ".slice") + ".scope" }

func (n Nest) inner(controller string) string {
	if n.b.slices {
		return filepath.Join(n.outer(controller), n.scope(), innerName)
	}
	return filepath.Join(n.outer(controller), innerName)
}

// Create creates both groups, and delegates the inner one to a user. Under systemd, the inner
// group exists only after the first Enter.
func (n Nest) Create(ctx context.Context, uid int) error {
	if err := n.Clear(ctx); err != nil {
		return err
	}
	*n.uid = uid
	if n.b.slices {
		description := systemd.PropDescription("A private Docker engine of Slipway and its steps")
		return startUnit(ctx, n.b.slice(n.id), []systemd.Property{description})
	}
	err := n.createInner()
	if err != nil || !n.b.unified {
		return err
	}
	err = n.b.handDown()
	if err != nil {
		return err
	}
	return n.enableControllers()
}

func (n Nest) createInner() error {
	for _, controller := range n.hierarchies() {
		if err := n.create(controller, *n.uid); err != nil {
			return fmt.Errorf("cannot create the control group of a private engine: %w", err)
		}
	}
	return nil
}

// enableControllers gives the inner group its controllers of version 2. Its parent must hold no process.
func (n Nest) enableControllers() error {
	parent := filepath.Dir(n.inner(""))
	err := write(parent, "cgroup.subtree_control", "+memory +pids +cpu")
	if err != nil {
		return fmt.Errorf("cannot enable the memory, pids and cpu controllers for a private engine: %w", err)
	}
	// Only options such as `docker run --cpuset-cpus` need this one, and dockerd warns of them without it.
	_ = write(parent, "cgroup.subtree_control", "+cpuset")
	return nil
}

func (n Nest) create(controller string, uid int) error {
	outer, inner := n.outer(controller), n.inner(controller)
	if err := os.MkdirAll(inner, 0o755); err != nil {
		return err
	}
	var err error
	if !n.b.unified {
		for _, dir := range []string{filepath.Dir(outer), outer, filepath.Dir(inner), inner} {
			err = errors.Join(err, inherit(dir, "cpuset.cpus"), inherit(dir, "cpuset.mems"))
		}
	}
	err = errors.Join(err, optional(write(inner, "cgroup.max.descendants", maxDescendants)), os.Chown(inner, uid, uid))
	for _, file := range []string{"cgroup.procs", "cgroup.threads", "cgroup.subtree_control", "cgroup.clone_children", "tasks"} {
		err = errors.Join(err, optional(os.Chown(filepath.Join(inner, file), uid, uid)))
	}
	return err
}

// inherit fills an empty cpuset file of version 1 from the parent: such a group accepts no process.
func inherit(dir, file string) error {
	own, err := os.ReadFile(filepath.Join(dir, file))
	if err != nil || len(bytes.TrimSpace(own)) > 0 {
		return optional(err)
	}
	parent, err := os.ReadFile(filepath.Join(filepath.Dir(dir), file))
	if err != nil {
		return err
	}
	return write(dir, file, string(parent))
}

// Enter moves a process into the inner group.
func (n Nest) Enter(ctx context.Context, pid int) error {
	if !n.b.slices {
		return n.move(pid)
	}
	ctx, cancel := context.WithTimeout(ctx, scopeTimeout)
	defer cancel()
	err := startUnit(ctx, n.scope(), delegatedScope(n.b.slice(n.id), pid))
	if err != nil {
		return err
	}
	err = n.createInner()
	if err != nil {
		return err
	}
	err = n.move(pid)
	if err != nil || !n.b.unified {
		return err
	}
	return n.enableControllers()
}

func (n Nest) move(pid int) error {
	for _, controller := range n.hierarchies() {
		if err := write(n.inner(controller), "cgroup.procs", strconv.Itoa(pid)); err != nil {
			return fmt.Errorf("cannot move a private engine into its control group: %w", err)
		}
	}
	return nil
}

// Limit replaces the limits of the outer group. Zero is unlimited. A memory limit forbids swap.
func (n Nest) Limit(ctx context.Context, r ci.Resources) error {
	var err error
	if n.b.slices {
		err = n.limitSlice(ctx, r)
	}
	// With version 1, systemd has no property for swap.
	if !n.b.slices || !n.b.unified {
		err = errors.Join(err, n.limit(n.outer, r, true))
	}
	if err != nil {
		return fmt.Errorf("cannot set the limits of a private engine: %w", err)
	}
	return nil
}

func (n Nest) limitSlice(ctx context.Context, r ci.Resources) error {
	bus, err := manager(ctx)
	if err != nil {
		return err
	}
	defer bus.Close()
	property := func(name string, value int64) systemd.Property {
		if value <= 0 {
			return systemd.Property{Name: name, Value: dbus.MakeVariant(uint64(math.MaxUint64))}
		}
		return systemd.Property{Name: name, Value: dbus.MakeVariant(uint64(value))}
	}
	all := []systemd.Property{property("MemoryMax", r.Memory), property("TasksMax", r.Pids), property("CPUQuotaPerSecUSec", r.MilliCPU*1000)}
	if n.b.unified {
		swap := uint64(math.MaxUint64)
		if r.Memory > 0 {
			swap = 0
		}
		all = append(all, systemd.Property{Name: "MemorySwapMax", Value: dbus.MakeVariant(swap)})
	}
	return bus.SetUnitPropertiesContext(ctx, n.b.slice(n.id), true, all...)
}

func (n Nest) limit(dir func(controller string) string, r ci.Resources, cpu bool) error {
	value := func(v int64, unlimited string) string {
		if v <= 0 {
			return unlimited
		}
		return strconv.FormatInt(v, 10)
	}
	quota := r.MilliCPU * cpuPeriod / 1000
	err := write(dir("pids"), "pids.max", value(r.Pids, "max"))
	if n.b.unified {
		swap := "max"
		if r.Memory > 0 {
			swap = "0"
		}
		return errors.Join(err,
			write(dir(memory), "memory.max", value(r.Memory, "max")),
			optional(write(dir(memory), "memory.swap.max", swap)),
			optional(write(dir("cpu"), "cpu.max", value(quota, "max")+" "+strconv.Itoa(cpuPeriod))))
	}
	if cpu && n.b.roots["cpu"] != "" {
		err = errors.Join(err, optional(write(dir("cpu"), "cpu.cfs_quota_us", value(quota, "-1"))))
	}
	// The limit of memory and swap may never be below the limit of memory.
	const withSwap = "memory.memsw.limit_in_bytes"
	return errors.Join(err,
		optional(write(dir(memory), withSwap, "-1")),
		write(dir(memory), "memory.limit_in_bytes", value(r.Memory, "-1")),
		optional(write(dir(memory), withSwap, value(r.Memory, "-1"))))
}

// Share creates a group with limits directly below the inner one, and delegates it. The engine can
// change these limits: they only keep a tenant's concurrent steps from starving each other.
func (n Nest) Share(name string, uid int, r ci.Resources) error {
	dir := func(controller string) string { return filepath.Join(n.inner(controller), name) }
	for _, controller := range []string{memory, "pids"} {
		err := os.MkdirAll(dir(controller), 0o755)
		for _, file := range []string{".", "cgroup.procs", "cgroup.threads", "cgroup.subtree_control", "tasks"} {
			err = errors.Join(err, optional(os.Chown(filepath.Join(dir(controller), file), uid, uid)))
		}
		if err != nil {
			return fmt.Errorf("cannot create a control group in a private engine: %w", err)
		}
	}
	return n.limit(dir, r, false)
}

// Unshare removes a group of Share from every hierarchy.
func (n Nest) Unshare(ctx context.Context, name string) error {
	for _, controller := range n.hierarchies() {
		if err := Remove(ctx, filepath.Join(n.inner(controller), name)); err != nil {
			return err
		}
	}
	return nil
}

// Processes counts the processes in the inner group and below it.
func (n Nest) Processes() (count int) {
	_ = filepath.WalkDir(n.inner("pids"), func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Name() == "cgroup.procs" {
			pids, _ := os.ReadFile(path) // a group that was just removed has none
			count += bytes.Count(pids, []byte("\n"))
		}
		return nil
	})
	return count
}

// Clear removes the inner group, whose processes must have been killed.
func (n Nest) Clear(ctx context.Context) error {
	n.Thaw()
	if n.b.slices {
		err := stopUnit(ctx, n.scope())
		if err != nil {
			return err
		}
	}
	return n.Unshare(ctx, "")
}

// Remove removes both groups.
func (n Nest) Remove(ctx context.Context) error {
	n.Thaw()
	return n.b.Remove(ctx, n.id)
}

// Thaw resumes paused containers. With version 1, SIGKILL does not end a frozen process.
func (n Nest) Thaw() {
	if n.b.roots["freezer"] == "" {
		return
	}
	_ = filepath.WalkDir(n.inner("freezer"), func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() {
			_ = write(path, "freezer.state", "THAWED") // the group may just have been removed
		}
		return nil
	})
}

// write sets an existing file of a group.
func write(dir, file, value string) error {
	f, err := os.OpenFile(filepath.Join(dir, file), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(value)
	return errors.Join(err, f.Close())
}

// optional ignores that a kernel or hierarchy lacks a file.
func optional(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
