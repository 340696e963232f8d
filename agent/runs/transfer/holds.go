package transfer

import (
	"context"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

// needsTimeout keeps unavailable coordinators from holding up the end of an attempt or an eviction.
const needsTimeout = 10 * time.Second

// urgency orders the needs.
var urgency = []caches.Need{caches.Unneeded, caches.ForRerun, caches.Unknown, caches.ForRetry, caches.ForLaterRuns, caches.Pending}

// Needs says which steps may still need what some producers have left on this host.
type Needs struct {
	verdicts map[caches.Producer]caches.Verdict
	leaving  bool
}

// AskNeeds asks a coordinator about producers, which may repeat. leaving means that the host is about to lose their
// items, as a draining host is too.
func AskNeeds(ctx context.Context, ask orders.Ask, producers []caches.Producer, leaving bool) (Needs, error) {
	needs := Needs{verdicts: map[caches.Producer]caches.Verdict{}}
	var distinct []caches.Producer
	for _, p := range producers {
		_, listed := needs.verdicts[p]
		if !listed {
			needs.verdicts[p] = caches.Verdict{Need: caches.Unknown}
			distinct = append(distinct, p)
		}
	}
	if len(distinct) == 0 {
		return needs, nil
	}
	ctx, cancel := context.WithTimeout(ctx, needsTimeout)
	defer cancel()
	answer, err := orders.CacheNeeds.Do(ctx, ask, distinct)
	if err != nil {
		return Needs{}, err
	}
	for i := range min(len(distinct), len(answer.Verdicts)) {
		needs.verdicts[distinct[i]] = answer.Verdicts[i]
	}
	needs.leaving = leaving || answer.Draining
	return needs, nil
}

// HandOver calls upload if the host is leaving and an unfinished step needs a producer's items. A Lost item is no error.
func (n Needs) HandOver(p caches.Producer, upload func(caches.Access) error) error {
	access := n.verdicts[p].Access
	if !n.leaving || access == nil {
		return nil
	}
	err := upload(*access)
	if IsLost(err) {
		return nil
	}
	return err
}

// Hold is the reason why a host keeps items of a run.
type Hold struct {
	Run  ci.RunID
	Need caches.Need
	// Since is when Need has changed. The hold's time to live therefore starts when its run has finished.
	Since time.Time
}

// Apply returns a hold with the most urgent need of its producers. One without any is unneeded.
func (n Needs) Apply(h Hold, now time.Time, producers ...caches.Producer) Hold {
	need := caches.Unneeded
	for _, p := range producers {
		if slices.Index(urgency, n.verdicts[p].Need) > slices.Index(urgency, need) {
			need = n.verdicts[p].Need
		}
	}
	if need == caches.Unknown && h.Need == caches.Pending {
		need = caches.ForRetry
	}
	if need == caches.Unknown || need == h.Need {
		return h
	}
	return Hold{Run: h.Run, Need: need, Since: now}
}

// Limits has the number of finished runs whose items are held, by their need.
type Limits map[caches.Need]int

// Expired returns a test for those of the holds that no step needs, that are too old, or that exceed the limits.
// The latest runs stay. Among holds of the same time, a later element is the later one.
func (l Limits) Expired(holds []Hold, now time.Time) func(Hold) bool {
	holds = slices.Clone(holds)
	slices.SortStableFunc(holds, func(a, b Hold) int { return a.Since.Compare(b.Since) })
	kept := map[caches.Need][]ci.RunID{}
	for _, h := range slices.Backward(holds) {
		runs := kept[h.Need]
		if len(runs) < l[h.Need] && !slices.Contains(runs, h.Run) {
			kept[h.Need] = append(runs, h.Run)
		}
	}
	return func(h Hold) bool {
		isRecent := slices.Contains(kept[h.Need], h.Run) && now.Sub(h.Since) < caches.RetryWindow
		return h.Need != caches.Pending && !isRecent
	}
}
