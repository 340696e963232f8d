package service

import (
	"slices"
	"time"
)

// maxGaps bounds a VolumeHistory.
const maxGaps = 32

// VolumeHistory says which of a mount's past writes a copy lacks. Only one copy is in service at a time,
// so periods describe every branch. Nil lacks none.
type VolumeHistory struct {
	// Gaps are in order, and do not overlap.
	Gaps []HistoryGap
}

// HistoryGap is a period whose writes a restore or an undo has discarded. It does not include After.
type HistoryGap struct{ After, Until time.Time }

// Without returns the history with another gap at its end.
func (h *VolumeHistory) Without(after, until time.Time) *VolumeHistory {
	var gaps []HistoryGap
	if h != nil {
		gaps = slices.Clone(h.Gaps)
	}
	for len(gaps) > 0 && !gaps[len(gaps)-1].Until.Before(after) {
		last := gaps[len(gaps)-1]
		if last.After.Before(after) {
			after = last.After
		}
		gaps = gaps[:len(gaps)-1]
	}
	gaps = append(gaps, HistoryGap{After: after.UTC(), Until: until.UTC()})
	if len(gaps) > maxGaps { // the time between the two oldest then counts as discarded
		gaps[1].After = gaps[0].After
		gaps = gaps[1:]
	}
	return &VolumeHistory{Gaps: gaps}
}

// Diverges returns the start of the first gap that overlaps a period, or the zero time.
func (h *VolumeHistory) Diverges(from, until time.Time) time.Time {
	if h == nil {
		return time.Time{}
	}
	for _, gap := range h.Gaps {
		if until.After(gap.After) && from.Before(gap.Until) {
			return gap.After
		}
	}
	return time.Time{}
}
