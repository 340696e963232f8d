package cgroup

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/ci"
)

// budgetRoot is below the root of every hierarchy.
const budgetRoot = "slipway"

// Budgets makes one group for each attempt, which every container of the attempt
// is put below: what a step starts through its Docker socket then shares the
// step's memory and processes (and cores, with version 2: version 1 refuses a
// child more than its parent has, and a `docker run --cpus` would fail).
type Budgets struct {
	roots   map[string]string // controller to mount point; version 2 is ""
	unified bool
	slices  bool   // systemd makes them
	owner   string // begins the names of the groups
}

// OpenBudgets finds where groups can be made, at the root of the host's
// hierarchies as an engine with the driver sees them: cgroupfs, or systemd, which
// must be this host's. The error says why they cannot. Each owner has names of its own.
func OpenBudgets(ctx context.Context, driver, owner string) (*Budgets, error) {
	b, err := openBudgets(mountsOf)
	if err != nil {
		return nil, err
	}
	// Without a dash, which would make a slice within a slice.
	b.owner = fmt.Sprintf("%x_", sha256.Sum256([]byte(owner)))[56:]
	switch driver {
	case "cgroupfs":
	case "systemd":
		bus, err := manager(ctx)
		if err != nil {
			return nil, err
		}
		bus.Close()
		b.slices = true
	default:
		return nil, fmt.Errorf("cannot manage control groups for an engine with the driver %q", driver)
	}
	return b, nil
}

func openBudgets(mountsFile string) (*Budgets, error) {
	points, err := mounts(mountsFile)
	if err != nil {
		return nil, fmt.Errorf("cannot find where control groups are mounted: %w", err)
	}
	b := &Budgets{roots: points}
	// Beside version 1 it has no controllers, though engines make groups there too.
	b.unified = points[""] != "" && points[memory] == ""
	if !b.unified && (points[memory] == "" || points["pids"] == "") {
		return nil, errors.New("the host lacks the cgroup controllers memory and pids")
	}
	for _, root := range points {
		if err := unix.Access(root, unix.W_OK); err != nil {
			return nil, fmt.Errorf("cannot create control groups in %s: %w", root, err)
		}
	}
	return b, nil
}

// Parent is the attempt's group as an engine is told it.
func (b *Budgets) Parent(id ci.AttemptID) string {
	if b.slices {
		return b.slice(id)
	}
	return "/" + budgetRoot + "/" + b.owner + string(id)
}

// Attempt is the attempt whose group an engine was told; empty for what is not the owner's.
func (b *Budgets) Attempt(parent string) ci.AttemptID {
	before, behind, _ := strings.Cut(b.Parent("*"), "*")
	id, ours := strings.CutPrefix(parent, before)
	id, whole := strings.CutSuffix(id, behind)
	if !ours || !whole {
		return ""
	}
	return ci.AttemptID(id)
}

// Make makes the group with the limits of the resources; pids is how many
// processes more there may be than the step asked for. It may be repeated.
func (b *Budgets) Make(ctx context.Context, id ci.AttemptID, r ci.Resources, pids int64) error {
	if b.slices {
		return startUnit(ctx, b.slice(id), b.properties(r, pids))
	}
	num := func(n int64) string { return strconv.FormatInt(n, 10) }
	limits := map[string][][2]string{}
	set := func(controller, file, value string) {
		limits[controller] = append(limits[controller], [2]string{file, value})
	}
	if b.unified {
		if err := b.handDown(); err != nil {
			return err
		}
		limits[""] = nil
		if r.Memory > 0 {
			set("", "memory.max", num(r.Memory))
		}
		if r.Pids > 0 {
			set("", "pids.max", num(r.Pids+pids))
		}
		if r.MilliCPU > 0 {
			set("", "cpu.max", num(r.MilliCPU*100)+" 100000")
		}
	} else {
		limits[memory], limits["pids"] = nil, nil
		if r.Memory > 0 {
			set(memory, "memory.limit_in_bytes", num(r.Memory))
		}
		if r.Pids > 0 {
			set("pids", "pids.max", num(r.Pids+pids))
		}
	}
	for controller, files := range limits {
		dir := b.dir(controller, id)
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return fmt.Errorf("cannot create the control group of attempt %s: %w", id, err)
		}
		for _, f := range files {
			if err := os.WriteFile(filepath.Join(dir, f[0]), []byte(f[1]), 0o644); err != nil {
				return fmt.Errorf("cannot limit the control group of attempt %s: %w", id, err)
			}
		}
	}
	return nil
}

func (b *Budgets) dir(controller string, id ci.AttemptID) string {
	if b.slices {
		return filepath.Join(b.roots[controller], budgetRoot+".slice", b.slice(id))
	}
	return filepath.Join(b.roots[controller], budgetRoot, b.owner+string(id))
}

// handDown lets groups below the root have controllers.
func (b *Budgets) handDown() error {
	root := b.roots[""]
	if err := os.MkdirAll(filepath.Join(root, budgetRoot), 0o755); err != nil {
		return fmt.Errorf("cannot create the control group of all attempts: %w", err)
	}
	for _, dir := range []string{root, filepath.Join(root, budgetRoot)} {
		if err := os.WriteFile(filepath.Join(dir, "cgroup.subtree_control"), []byte("+memory +pids +cpu"), 0o644); err != nil {
			return fmt.Errorf("cannot delegate controllers from the control group %s: %w", dir, err)
		}
	}
	return nil
}

// Remove deletes the group from every hierarchy: engines make it in all of them, also where
// systemd has only some.
func (b *Budgets) Remove(ctx context.Context, id ci.AttemptID) error {
	if b.slices {
		if err := stopUnit(ctx, b.slice(id)); err != nil {
			return err
		}
	}
	for controller := range b.roots {
		if err := Remove(ctx, b.dir(controller, id)); err != nil {
			return err
		}
	}
	return nil
}

// Parent is the group above, which counts what all groups below it use.
func (g Group) Parent() Group {
	up := func(dir string) string {
		if dir == "" {
			return ""
		}
		return filepath.Dir(dir)
	}
	return Group{CPU: up(g.CPU), Memory: up(g.Memory), IO: up(g.IO), Unified: g.Unified}
}
