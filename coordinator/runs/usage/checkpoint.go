package usage

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
)

const checkpointName = "checkpoint"

// checkpoint records how far the archive has been read, and reveals summaries that have disappeared.
// No total depends on it, so a deposed leader may overwrite it with an older one. The field names are stored.
type checkpoint struct {
	// Imported is the Unix time at which the last complete scan of the archive began.
	Imported int64
	// Unreadable has the archived runs that the scan could not read.
	Unreadable map[ci.RunID]bool
	// Days has what each day held when it was last complete.
	Days map[string]extent
	// Shrunk marks the days that were written while entries were missing, so that their size may hide the loss.
	Shrunk map[string]bool
}

// extent is a number of entries, and the Unix milliseconds of the latest one.
type extent struct {
	Entries int
	Latest  int64
}

// advance records a day's new extent, unless the day lacks entries of its previous one.
func (c *checkpoint) advance(d *storedDay) (complete bool) {
	old := c.Days[d.day]
	latest := old.Latest
	kept := 0
	count := func(at int64) {
		latest = max(latest, at)
		if at <= old.Latest {
			kept++
		}
	}
	for _, a := range d.Attempts {
		count(a.End)
	}
	for _, t := range d.Tests {
		count(id.Time(string(t.Run)).UnixMilli())
	}
	if kept < old.Entries {
		return false
	}
	c.Days[d.day] = extent{Entries: d.size(), Latest: latest}
	delete(c.Shrunk, d.day)
	return true
}

func (c *checkpoint) clone() checkpoint {
	return checkpoint{Imported: c.Imported, Unreadable: maps.Clone(c.Unreadable), Days: maps.Clone(c.Days), Shrunk: maps.Clone(c.Shrunk)}
}

// warnings compares the entries that were found on the covered days with those that there should be.
func (c *checkpoint) warnings(name ci.TenantID, covered func(day string) bool, found map[string]int) (warnings []string) {
	var short []string
	for day, had := range c.Days {
		incomplete := found[day] < had.Entries || c.Shrunk[day]
		if covered(day) && incomplete {
			short = append(short, day)
		}
	}
	if len(short) > 0 {
		warnings = append(warnings, fmt.Sprintf("the history of tenant %s has lost entries of %s; %s, which recovers the runs that still exist",
			name, firstOf(short), remedy))
	}
	if len(c.Unreadable) > 0 {
		warnings = append(warnings, fmt.Sprintf("the history of tenant %s may lack archived runs that cannot be read: %s; `slipway runs show RUN` says why",
			name, firstOf(slices.Collect(maps.Keys(c.Unreadable)))))
	}
	return warnings
}

func firstOf[T ~string](list []T) string {
	if len(list) == 1 {
		return string(list[0])
	}
	return fmt.Sprintf("%s and %d more", slices.Min(list), len(list)-1)
}

// loadCheckpoint returns a copy of the checkpoint. Without a readable one, the whole archive is read again.
func (t *tenant) loadCheckpoint(ctx context.Context) (checkpoint, error) {
	t.mu.Lock()
	loaded := t.checkpoint != nil
	t.mu.Unlock()
	c := &checkpoint{Days: map[string]extent{}, Shrunk: map[string]bool{}}
	if !loaded {
		data, err := t.get(ctx, checkpointName, -1)
		if err != nil && ci.KindOf(err) != ci.NotFound {
			return checkpoint{}, err
		}
		if err == nil {
			err = t.open(t.place(checkpointName, ""), data, c)
			if err != nil {
				t.cfg.Log.WarnContext(ctx, "ignoring the checkpoint of the usage history", "tenant", t.tenant, "error", err)
			}
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.checkpoint == nil {
		t.checkpoint = c
		t.saved = c.clone()
	}
	return t.checkpoint.clone(), nil
}

// edit changes the checkpoint, which must have been loaded.
func (t *tenant) edit(fn func(*checkpoint)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	fn(t.checkpoint)
}

// saveCheckpoint writes the checkpoint if it has changed. Only the leader's loop calls it.
func (t *tenant) saveCheckpoint(ctx context.Context) error {
	c, err := t.loadCheckpoint(ctx)
	if err != nil || reflect.DeepEqual(c, t.saved) {
		return err
	}
	err = t.put(ctx, checkpointName, t.sign(t.place(checkpointName, ""), t.pack(c)))
	if err == nil {
		t.saved = c
	}
	return err
}
