package usage

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Rebuild is the progress of a rebuild. It ends with the leader's term.
type Rebuild struct {
	ID                         string // empty if there is none
	Tenants, TenantsDone, Runs int
	Done                       bool
	Error                      string
	Warnings                   []string
}

func (r *Rebuild) active() bool { return r.ID != "" && !r.Done }

// StartRebuild asks the leader's loop for a rebuild, unless one is in progress.
func (h *History) StartRebuild() Rebuild {
	tenants := len(runsByTenant(h.cfg.View()))
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.rebuild.active() {
		h.rebuild = Rebuild{ID: id.New(), Tenants: tenants}
	}
	h.wakeLoop()
	return h.rebuild
}

// LastRebuild returns the latest rebuild of this term.
func (h *History) LastRebuild() Rebuild {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.rebuild
}

func (h *History) rebuildIfRequested(ctx context.Context) {
	requested := h.LastRebuild()
	if !requested.active() {
		return
	}
	defer h.locked(func() { h.rebuild.Done = true })
	runs := runsByTenant(h.cfg.View())
	h.locked(func() { h.rebuild.Tenants = len(runs) })
	for _, name := range slices.Sorted(maps.Keys(runs)) {
		warnings, err := h.rebuildTenant(ctx, h.tenant(name))
		if err != nil {
			h.locked(func() { h.rebuild.Error = fmt.Sprintf("tenant %s: %v", name, err) })
			return
		}
		h.locked(func() {
			h.rebuild.TenantsDone++
			h.rebuild.Warnings = abridge(slices.Concat(h.rebuild.Warnings, warnings))
		})
	}
}

// rebuildTenant records every run again, and only then deletes damaged objects. It keeps all readable
// entries, because their runs may have expired. It returns what is still missing.
func (h *History) rebuildTenant(ctx context.Context, t *tenant) (warnings []string, _ error) {
	progress := func(runs int) { h.locked(func() { h.rebuild.Runs += runs }) }
	// The state comes first: a run that leaves it in the meantime is found twice, instead of never.
	for part := range slices.Chunk(runsByTenant(h.cfg.View())[t.tenant], batch) {
		err := t.record(ctx, part, allRunsAndReports)
		if err != nil {
			return nil, err
		}
		progress(len(part))
	}
	err := h.importArchive(ctx, t, allRunsAndReports, progress)
	if err != nil {
		return nil, err
	}
	known, err := t.loadCheckpoint(ctx)
	if err != nil {
		return nil, err
	}
	days, err := t.list(ctx, "", "")
	if err != nil {
		return nil, err
	}
	found := map[string]int{}
	for day := range days {
		found[day], err = t.rewrite(ctx, day)
		if err != nil {
			return nil, err
		}
	}
	t.edit(func(c *checkpoint) { known.Shrunk = maps.Clone(c.Shrunk) })
	return known.warnings(t.tenant, func(string) bool { return true }, found), t.saveCheckpoint(ctx)
}

// rewrite replaces all objects of a day by one with a new summary, and returns the number of its entries.
func (t *tenant) rewrite(ctx context.Context, day string) (int, error) {
	d, err := t.load(ctx, day)
	if err != nil {
		return 0, err
	}
	if d.refused != nil {
		return 0, d.refused
	}
	if len(d.warnings) > len(d.damaged) {
		return 0, ci.Errorf(ci.Conflict, "cannot replace the summary of %s: %w", day, errNewer)
	}
	err = t.replace(ctx, d)
	if err != nil {
		return 0, err
	}
	t.edit(func(c *checkpoint) { c.advance(d) })
	return d.size(), t.delete(ctx, d.damaged)
}
