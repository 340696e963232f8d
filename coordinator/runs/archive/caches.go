package archive

import (
	"cmp"
	"context"
	"math"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/caches"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// pruneInterval is the time between two checks for old caches and expired artifacts.
const pruneInterval = 10 * time.Minute

// PruneCaches keeps each tenant's remote caches within the policy until ctx ends.
func (k *Keeper) PruneCaches(ctx context.Context) error {
	return lifecycle.Every(ctx, pruneInterval, func() {
		for _, t := range k.Source.View().Tenants() {
			if err := k.pruneCaches(ctx, t.ID, time.Now()); err != nil && ctx.Err() == nil {
				k.Log.WarnContext(ctx, "cannot delete old caches from the bucket", "tenant", t.ID, "error", err)
			}
		}
	})
}

func (k *Keeper) pruneCaches(ctx context.Context, tenant ci.TenantID, now time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, pruneInterval)
	defer cancel()
	var all []objectstore.Object
	for after := ""; ; after = all[len(all)-1].Key {
		page, err := k.Archive.bucket.List(ctx, logpath.Caches(k.Archive.root, tenant), after)
		if err != nil {
			return err
		}
		if all = append(all, page...); len(page) < objectstore.ListPage {
			break
		}
	}
	finished := func(id ci.RunID) bool {
		r := k.Source.View().Run(id)
		return r == nil || r.State.Terminal()
	}
	if due := k.Policy.caches(all, now, finished); len(due) > 0 {
		return k.Archive.bucket.Delete(ctx, due...)
	}
	return nil
}

// countUses moves the time of each cache of a GitHub Actions job to its last use. Such a cache
// never changes, so it is not uploaded again.
func countUses(all []objectstore.Object) {
	used := map[string]time.Time{}
	for _, o := range all {
		if key, ok := strings.CutSuffix(o.Key, jobendpoint.CacheUseSuffix); ok {
			used[key] = o.ModTime
		}
	}
	for i, o := range all {
		if used[o.Key].After(o.ModTime) {
			all[i].ModTime = used[o.Key]
		}
	}
}

// caches returns the keys of one tenant's caches that are too old or do not fit. Caches of more
// trusted runs are kept first, so that pull requests cannot displace those of the default branch.
// The transfers of finished runs serve only retries, so they are kept last and expire sooner.
func (p Policy) caches(all []objectstore.Object, now time.Time, finished func(ci.RunID) bool) (due []string) {
	spent := map[string]bool{}
	for _, o := range all {
		run := caches.RunOfTransfer(o.Key)
		if run != "" && finished(run) {
			spent[o.Key] = true
		}
	}
	order := []string{ci.TrustUntrusted.String(), ci.TrustMember.String(), ci.TrustProtected.String()}
	rank := func(o objectstore.Object) int {
		if spent[o.Key] {
			return math.MinInt
		}
		trust, _, _ := strings.Cut(path.Base(o.Key), "-")
		return slices.Index(order, trust)
	}
	countUses(all)
	slices.SortFunc(all, func(a, b objectstore.Object) int {
		return cmp.Or(cmp.Compare(rank(b), rank(a)), b.ModTime.Compare(a.ModTime))
	})
	left := p.MaxCacheBytes
	for _, o := range all {
		age := now.Sub(o.ModTime)
		expired := age > p.Caches || (spent[o.Key] && age > caches.RetryWindow)
		if o.Size > left || expired {
			due = append(due, o.Key)
		} else {
			left -= o.Size
		}
	}
	return due
}
