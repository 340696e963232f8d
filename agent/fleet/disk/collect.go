package disk

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Request says what to collect.
type Request struct {
	DryRun bool
	All    bool     // everything that may go, however much room there is
	Kinds  []string // only these, everything of them; none: what has to go
}

// makeRoom collects whenever it is woken.
func (k *Keeper) makeRoom(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-k.wake:
		}
		gone, err := k.round(ctx)
		if err != nil && ctx.Err() == nil {
			k.cfg.Log.Error("cannot free disk space", "error", err)
		}
		for _, e := range gone {
			if e.Problem != "" {
				k.cfg.Log.Warn("cannot delete an item to free disk space", "kind", e.Kind, "name", e.Name, "problem", e.Problem)
				continue
			}
			k.cfg.Log.Info("freed disk space", "kind", e.Kind, "name", e.Name, "bytes", e.Bytes, "last_used", e.Used)
		}
		k.look()
	}
}

// round makes as much room as the marks ask for.
func (k *Keeper) round(ctx context.Context) (gone []ci.DiskEviction, _ error) {
	k.making.Lock()
	defer k.making.Unlock()
	began := k.cfg.Now()
	defer func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.last, k.rest = k.cfg.Now(), 0
		if !slices.ContainsFunc(gone, func(e ci.DiskEviction) bool { return e.Problem == "" }) {
			k.rest = idle * k.last.Sub(began)
		}
	}()
	failed := map[string]bool{}
	for range rounds {
		disks, err := k.cfg.Measure(k.cfg.Places)
		if err != nil {
			return gone, err
		}
		if !slices.ContainsFunc(disks, func(u Usage) bool { return u.need(k.cfg.Marks) > none }) && len(k.cfg.Marks.Caps) == 0 {
			return gone, nil // nothing is looked through for nothing
		}
		items, problems := k.items(ctx)
		for _, p := range problems {
			k.cfg.Log.Warn("cannot measure all disk usage", "problem", p)
		}
		items = slices.DeleteFunc(items, func(i Item) bool { return failed[key(i)] })
		plan := Plan(disks, items, k.cfg.Marks, k.cfg.Now())
		if len(plan) == 0 {
			return gone, nil
		}
		for _, i := range plan {
			e := k.evict(ctx, i)
			failed[key(i)] = e.Problem != ""
			gone = append(gone, e)
		}
		if ctx.Err() != nil {
			return gone, ctx.Err()
		}
	}
	return gone, nil
}

func key(i Item) string { return fmt.Sprint(i.Kind, "\x00", i.ID, "\x00", i.Spare) }

// Collect makes room because somebody asks for it, and tells what went, or with
// DryRun would go.
func (k *Keeper) Collect(ctx context.Context, r Request) ([]ci.DiskEviction, *ci.DiskReport, error) {
	var kinds []Kind
	for _, name := range r.Kinds {
		if !slices.Contains(Kinds, Kind(name)) {
			all := make([]string, len(Kinds))
			for i, known := range Kinds {
				all[i] = string(known)
			}
			return nil, nil, ci.FieldErrorf(ci.Invalid, "kinds", "cannot collect the kind %q: choose from %s", name, strings.Join(all, ", "))
		}
		kinds = append(kinds, Kind(name))
	}
	k.making.Lock()
	defer k.making.Unlock()
	disks, err := k.cfg.Measure(k.cfg.Places)
	if err != nil {
		return nil, nil, err
	}
	items, _ := k.items(ctx) // the report has the problems
	plan := Plan(disks, items, k.cfg.Marks, k.cfg.Now())
	if r.All || len(kinds) > 0 {
		plan = Everything(items, kinds)
	}
	var gone []ci.DiskEviction
	for _, i := range joinSpares(plan) {
		if r.DryRun {
			gone = append(gone, eviction(i))
			continue
		}
		if ctx.Err() != nil {
			return gone, nil, context.Cause(ctx)
		}
		gone = append(gone, k.evict(ctx, i))
	}
	if !r.DryRun {
		k.look()
	}
	after, err := k.Report(ctx)
	return gone, after, err
}

func eviction(i Item) ci.DiskEviction {
	return ci.DiskEviction{Kind: string(i.Kind), Name: i.Name, Bytes: i.Bytes, Used: i.Used}
}

func (k *Keeper) evict(ctx context.Context, i Item) ci.DiskEviction {
	e := eviction(i)
	if err := i.owner.Evict(ctx, i); err != nil {
		e.Problem = err.Error()
	}
	return e
}

// items is everything that takes room. One owner that cannot answer does not
// hide the others.
func (k *Keeper) items(ctx context.Context) (all []Item, problems []string) {
	for _, o := range k.cfg.Owners {
		items, err := o.Items(ctx)
		if err != nil {
			problems = append(problems, err.Error())
		}
		for n := range items {
			items[n].owner = o
		}
		all = append(all, items...)
	}
	return all, problems
}

func report(disks []Usage, items []Item, problems []string, m Marks, refuses string) *ci.DiskReport {
	r := &ci.DiskReport{Refuses: refuses, Problems: problems}
	for _, u := range disks {
		r.FileSystems = append(r.FileSystems, ci.FileSystem{
			Path: u.Path, What: strings.Join(u.Places, " and "), Size: u.Used + u.Free, Free: u.Free, Used: u.percent(), Inodes: u.Inodes,
			Start: m.Start, Hard: m.Hard, Refuse: m.Refuse, MinFree: u.minFree(m),
		})
	}
	for _, kind := range Kinds {
		sum := ci.DiskKind{Kind: string(kind)}
		for _, i := range items {
			if i.Kind != kind {
				continue
			}
			if !i.Spare {
				sum.Items++
			}
			sum.Bytes += i.Bytes
			if !i.InUse && !i.Foreign {
				sum.Reclaimable += i.Bytes
			}
			if !i.Used.IsZero() && (sum.Oldest.IsZero() || i.Used.Before(sum.Oldest)) {
				sum.Oldest = i.Used
			}
		}
		r.Kinds = append(r.Kinds, sum)
	}
	return r
}
