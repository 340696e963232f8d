package cgroup

import (
	"context"
	"errors"
	"fmt"
	"math"

	systemd "github.com/coreos/go-systemd/v22/dbus"
	"github.com/godbus/dbus/v5"

	"github.com/slipway-ci/slipway/shared/ci"
)

// slice is the name of an attempt's slice; by its dash it lies in slipway.slice.
func (b *Budgets) slice(id ci.AttemptID) string {
	return budgetRoot + "-" + b.owner + string(id) + ".slice"
}

// manager connects to the systemd of this host. Whoever calls closes it: one that is kept
// would have to outlive restarts of the bus.
func manager(ctx context.Context) (*systemd.Conn, error) {
	bus, err := systemd.NewWithContext(ctx)
	if err != nil {
		return nil, fmt.Errorf("cannot reach systemd, which manages the engine's control groups: %w", err)
	}
	return bus, nil
}

// properties are the limits of Make as systemd knows them.
func (b *Budgets) properties(r ci.Resources, pids int64) []systemd.Property {
	all := []systemd.Property{systemd.PropDescription("A step of Slipway and its containers")}
	set := func(name string, value int64) {
		all = append(all, systemd.Property{Name: name, Value: dbus.MakeVariant(uint64(max(value, 0)))})
	}
	if r.Memory > 0 {
		set("MemoryMax", r.Memory)
	}
	if r.Pids > 0 {
		set("TasksMax", r.Pids+pids)
	}
	if r.MilliCPU > 0 && b.unified {
		set("CPUQuotaPerSecUSec", r.MilliCPU*1000)
	}
	return all
}

// delegatedScope describes a scope whose subgroups systemd leaves alone. Delegation also keeps
// systemd from stopping the scope when the kernel kills one of its processes for lack of memory.
func delegatedScope(slice string, pid int) []systemd.Property {
	return []systemd.Property{
		systemd.PropDescription("A private Docker engine of Slipway"),
		systemd.PropSlice(slice),
		systemd.PropPids(uint32(pid)),
		{Name: "Delegate", Value: dbus.MakeVariant(true)},
		{Name: "TasksMax", Value: dbus.MakeVariant(uint64(math.MaxUint64))}, // the slice has the limit
		{Name: "CollectMode", Value: dbus.MakeVariant("inactive-or-failed")},
	}
}

// startUnit starts a transient unit. One that exists is no error.
func startUnit(ctx context.Context, name string, properties []systemd.Property) error {
	err := job(ctx, func(bus *systemd.Conn, done chan<- string) error {
		_, err := bus.StartTransientUnitContext(ctx, name, "fail", properties, done)
		return err
	})
	if err != nil && !isBus(err, "UnitExists") {
		return fmt.Errorf("cannot create %s: %w", name, err)
	}
	return nil
}

// stopUnit stops a unit with all that is in it. A missing unit is no error.
func stopUnit(ctx context.Context, name string) error {
	err := job(ctx, func(bus *systemd.Conn, done chan<- string) error {
		_, err := bus.StopUnitContext(ctx, name, "replace", done)
		return err
	})
	if err != nil && !isBus(err, "NoSuchUnit") {
		return fmt.Errorf("cannot remove %s: %w", name, err)
	}
	return nil
}

// job has systemd do something, and waits until it is done.
func job(ctx context.Context, begin func(bus *systemd.Conn, done chan<- string) error) error {
	bus, err := manager(ctx)
	if err != nil {
		return err
	}
	defer bus.Close()
	done := make(chan string, 1)
	if err := begin(bus, done); err != nil {
		return err
	}
	select {
	case result := <-done:
		if result != "done" {
			return fmt.Errorf("systemd's job for it ended as %q", result)
		}
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// isBus tells an error of systemd by its name.
func isBus(err error, name string) bool {
	e, ok := errors.AsType[dbus.Error](err)
	return ok && e.Name == "org.freedesktop.systemd1."+name
}
