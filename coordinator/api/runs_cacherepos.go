package api

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

// labelConcurrency is how many labels are read concurrently.
const labelConcurrency = 32

// cacheRepos names the repositories of a tenant's caches, and selects those of one repository.
type cacheRepos struct {
	names map[string]string // of links, by caches.Repo.ID
	// wanted is the selected repository, or "" for all. ids has its IDs: those of its links, and that of runs from a clone.
	wanted string
	ids    []string
}

func newCacheRepos(v *state.View, tenant ci.TenantID, wanted string) *cacheRepos {
	unlinked := caches.RepoOf(nil, wanted)
	r := &cacheRepos{names: map[string]string{}, wanted: unlinked.Name, ids: []string{unlinked.ID}}
	for _, link := range v.ReposOf(tenant) {
		ids := []string{caches.RepoOf(link, "").ID, caches.RepoID(link.Key().Repository(), true), caches.RepoOf(nil, link.URL).ID}
		for _, id := range ids {
			r.names[id] = link.Name
		}
		if wanted != "" && (wanted == link.Name || links.Matches(v, link, wanted)) {
			r.ids = append(r.ids, ids...)
		}
	}
	return r
}

func (r *cacheRepos) name(repo caches.Repo) string { return cmp.Or(r.names[repo.ID], repo.Name) }

// admit reports whether a copy is selected. It learns the ID of a repository that is no longer linked.
func (r *cacheRepos) admit(repo caches.Repo) bool {
	const maxIDs = 64 // hosts choose what they report
	switch {
	case r.wanted == "" || slices.Contains(r.ids, repo.ID):
		return true
	case r.name(repo) != r.wanted || len(repo.ID) != len(r.ids[0]) || len(r.ids) >= maxIDs:
		return false
	}
	r.ids = append(r.ids, repo.ID)
	return true
}

// selected returns ci.CacheRemoval.RepoIDs.
func (r *cacheRepos) selected() string {
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(r.ids))), " ")
}

// readCacheLabels returns the repository of each label below prefix that exists.
func readCacheLabels(ctx context.Context, bucket objectstore.Bucket, prefix string, names []string) (map[string]caches.Repo, error) {
	repos := map[string]caches.Repo{}
	var mu sync.Mutex
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(labelConcurrency)
	for _, name := range names {
		g.Go(func() error {
			repo, err := readCacheLabel(ctx, bucket, prefix+name)
			mu.Lock()
			defer mu.Unlock()
			repos[name] = repo
			return err
		})
	}
	return repos, g.Wait()
}

func readCacheLabel(ctx context.Context, bucket objectstore.Bucket, key string) (repo caches.Repo, _ error) {
	body, err := bucket.Get(ctx, key, 0, -1)
	if ci.KindOf(err) == ci.NotFound {
		return repo, nil
	}
	if err != nil {
		return repo, err
	}
	defer body.Close()
	data, err := io.ReadAll(io.LimitReader(body, caches.MaxLabel))
	_ = json.Unmarshal(data, &repo) // a damaged label names no repository
	return repo, err
}
