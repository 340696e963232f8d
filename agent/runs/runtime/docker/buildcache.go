package docker

import (
	"context"
	"fmt"
	"time"

	"github.com/docker/docker/api/types"
	"github.com/docker/docker/api/types/build"
	"github.com/docker/docker/api/types/filters"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
)

// builds lists the build cache, grouped into parts by last use.
func (r *Runtime) builds(ctx context.Context) ([]runtime.Kept, error) {
	du, err := r.api().DiskUsage(ctx, types.DiskUsageOptions{Types: []types.DiskUsageObject{types.BuildCacheObject}})
	if err != nil {
		return nil, fmt.Errorf("cannot measure the engine's build cache: %w", err)
	}
	parts := buildParts(du.BuildCache, r.ledger.now())
	for n := range parts {
		parts[n].Foreign = r.cfg.Reclaim == ReclaimPulled
	}
	return parts, nil
}

// buildParts groups records that were last used in the same second, as those of one build are.
// Records older than a day are grouped by the hour, because each part costs one prune request. A
// part's ID is the end of its interval.
func buildParts(records []*build.CacheRecord, now time.Time) []runtime.Kept {
	var parts []runtime.Kept
	indexByID, used := map[string]int{}, buildUses(records)
	for _, c := range records {
		if c.InUse || c.Shared || c.Size == 0 {
			continue
		}
		at := used[c.ID]
		span := time.Second
		if now.Sub(at) > 24*time.Hour {
			span = time.Hour
		}
		id := at.UTC().Truncate(span).Add(span).Format(time.RFC3339)
		n, ok := indexByID[id]
		if !ok {
			n = len(parts)
			indexByID[id] = n
			parts = append(parts, runtime.Kept{Kind: runtime.KeptBuild, ID: id, Name: "unused since " + id})
		}
		parts[n].Bytes += c.Size
		if at.After(parts[n].Used) {
			parts[n].Used = at
		}
	}
	return parts
}

// buildUses returns when each record was last used. Using a record also counts for its ancestors,
// because the engine keeps them as long.
func buildUses(records []*build.CacheRecord) map[string]time.Time {
	parents, used := map[string][]string{}, map[string]time.Time{}
	for _, c := range records {
		parents[c.ID] = append(c.Parents, c.Parent) //nolint:staticcheck // engines before API 1.42 set only Parent
	}
	var use func(id string, at time.Time)
	use = func(id string, at time.Time) {
		if !at.After(used[id]) {
			return
		}
		used[id] = at
		for _, p := range parents[id] {
			use(p, at)
		}
	}
	for _, c := range records {
		if c.LastUsedAt != nil {
			use(c.ID, *c.LastUsedAt)
		} else {
			use(c.ID, c.CreatedAt)
		}
	}
	return used
}

// pruneBuilds deletes a part of the build cache and all older parts, because the engine's only time
// filter is "until".
func (r *Runtime) pruneBuilds(ctx context.Context, part string) error {
	since, err := time.Parse(time.RFC3339, part)
	if err != nil {
		return fmt.Errorf("invalid build cache ID: %w", err)
	}
	unused := filters.Arg("until", r.ledger.now().Sub(since).String())
	if _, err := r.api().BuildCachePrune(ctx, build.CachePruneOptions{All: true, Filters: filters.NewArgs(unused)}); err != nil {
		return fmt.Errorf("cannot prune the engine's build cache: %w", err)
	}
	return nil
}
