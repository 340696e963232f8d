package api

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/runs/caches"
	"github.com/slipway-ci/slipway/shared/runs/logpath"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	// cacheListWait and cacheRemoveWait are how long a host or the bucket may take.
	cacheListWait   = 5 * time.Second
	cacheRemoveWait = time.Minute
	// cacheHostConcurrency is how many hosts are asked concurrently.
	cacheHostConcurrency = 256
	// maxCacheKey is the limit of a key in a request, in bytes.
	maxCacheKey = 1024
)

// cacheSearch collects the matching copies of a tenant's caches.
type cacheSearch struct {
	a     *API
	query orders.CacheQuery
	hosts []*ci.Agent // that can have the tenant's caches

	mu      sync.Mutex
	repos   *cacheRepos
	copies  []*pb.CacheCopy
	gaps    []*pb.CacheGap
	objects []string                 // the matches in the bucket, including outdated ones
	tools   map[string]*pb.CacheCopy // the tool caches among copies, by scope
	// unlabeled counts the matches of GitHub Actions jobs that may belong to the selected repository.
	unlabeled int
}

// searchCaches authorizes a request, and asks the hosts and the bucket for the caches that match covers.
func (a *API) searchCaches(ctx context.Context, tenantName, repo string, match ci.CacheRemoval) (*cacheSearch, error) {
	tenant, err := a.tenant(ctx, tenantName)
	if err != nil {
		return nil, err
	}
	levels := []string{ci.TrustProtected.String(), ci.TrustMember.String(), ci.TrustUntrusted.String()}
	switch {
	case match.Trust != "" && !slices.Contains(levels, match.Trust):
		return nil, ci.FieldErrorf(ci.Invalid, "trust", "there is no trust level %q; there are %s", match.Trust, strings.Join(levels, ", "))
	case len(match.Key) > maxCacheKey:
		return nil, ci.FieldErrorf(ci.Invalid, "key", "the key has %d bytes, the limit is %d; use a prefix", len(match.Key), maxCacheKey)
	case len(repo) > maxCacheKey:
		return nil, ci.FieldErrorf(ci.Invalid, "repo", "the repository's name has %d bytes, the limit is %d", len(repo), maxCacheKey)
	}
	v := a.cfg.Store.View()
	s := &cacheSearch{a: a, query: orders.CacheQuery{Tenant: tenant.ID, Removals: state.CacheRemovalsOf(v, tenant.ID), Match: match}}
	s.repos = newCacheRepos(v, tenant.ID, repo)
	s.tools = map[string]*pb.CacheCopy{}
	for _, ag := range v.Agents() {
		serves := ag.Tenant == "" || ag.Tenant == tenant.ID
		if serves && ag.State != ci.AgentGone {
			s.hosts = append(s.hosts, ag)
		}
	}
	s.everywhere(ctx, s.listBucket, s.listHost)
	slices.SortFunc(s.copies, func(x, y *pb.CacheCopy) int {
		return cmp.Or(cmp.Compare(x.GetKey(), y.GetKey()), cmp.Compare(x.GetRepo(), y.GetRepo()), cmp.Compare(x.GetTrust(), y.GetTrust()),
			cmp.Compare(x.GetAgent(), y.GetAgent()), cmp.Compare(x.GetId(), y.GetId()))
	})
	return s, nil
}

// everywhere runs one function for the bucket and another for each host, and collects the gaps that they return.
func (s *cacheSearch) everywhere(ctx context.Context, bucket func(context.Context) *pb.CacheGap, host func(context.Context, *ci.Agent) *pb.CacheGap) {
	gaps := make([]*pb.CacheGap, len(s.hosts)+1)
	var g errgroup.Group
	g.SetLimit(cacheHostConcurrency)
	g.Go(func() error {
		gaps[0] = bucket(ctx)
		return nil
	})
	for i, ag := range s.hosts {
		g.Go(func() error {
			gaps[i+1] = host(ctx, ag)
			return nil
		})
	}
	_ = g.Wait() // failures are gaps
	s.gaps = slices.DeleteFunc(gaps, func(gap *pb.CacheGap) bool { return gap == nil })
	slices.SortStableFunc(s.gaps, func(x, y *pb.CacheGap) int { return cmp.Compare(x.GetAgent(), y.GetAgent()) })
}

// hostGap returns the gap for a host that has not answered, or nil without a problem. The host applies the removals
// in its next assignment.
func hostGap(ag *ci.Agent, problem string) *pb.CacheGap {
	if problem == "" {
		return nil
	}
	return &pb.CacheGap{Agent: ag.Name, Problem: problem, Deferred: true}
}

func (s *cacheSearch) listHost(ctx context.Context, ag *ci.Agent) *pb.CacheGap {
	listing, problem := askAgent(ctx, s.a, ag, orders.ListCaches, s.query, cacheListWait)
	if problem != "" {
		return hostGap(ag, problem)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range listing.Copies {
		c.Repo.ID = cmp.Or(c.Repo.ID, caches.RepoInScope(c.Scope))
		if !s.repos.admit(c.Repo) {
			continue
		}
		m := &pb.CacheCopy{
			Id: string(ag.ID) + "/" + c.ID, Key: c.Key, Trust: c.Trust, Scope: c.Scope, Agent: ag.Name, UsedAt: timestamppb.New(c.Used), InUse: c.InUse,
			Repo: s.repos.name(c.Repo),
		}
		if c.Bytes != nil {
			m.Bytes = new(float64(*c.Bytes))
		}
		s.copies = append(s.copies, m)
	}
	if listing.More {
		return &pb.CacheGap{Agent: ag.Name, Problem: fmt.Sprintf("only its %d most recently used caches are listed", orders.MaxListedCaches), Deferred: true}
	}
	return nil
}

func (s *cacheSearch) listBucket(ctx context.Context) *pb.CacheGap {
	ctx, cancel := context.WithTimeout(ctx, cacheListWait*3)
	defer cancel()
	prefix := logpath.Caches(s.a.cfg.Root, s.query.Tenant)
	matches, err := s.matchingObjects(ctx, prefix)
	if err != nil {
		return s.bucketGap(ctx, err)
	}
	repos, err := readCacheLabels(ctx, s.a.cfg.Caches, prefix, slices.Collect(maps.Keys(matches)))
	if err != nil {
		return s.bucketGap(ctx, err)
	}
	for label, objects := range matches {
		for _, o := range objects {
			s.addObject(o, repos[label])
		}
	}
	if s.unlabeled > 0 {
		return &pb.CacheGap{Problem: "the bucket has matching caches of GitHub Actions jobs whose repository is unknown; to include them, name no repository"}
	}
	return nil
}

// matchingObjects returns the objects that the query covers, by the name of their label.
func (s *cacheSearch) matchingObjects(ctx context.Context, prefix string) (map[string][]objectstore.Object, error) {
	matches := map[string][]objectstore.Object{}
	after := ""
	for {
		page, err := s.a.cfg.Caches.List(ctx, prefix, after)
		for _, o := range page {
			cache, ok := caches.ParseObject(o.Key)
			if ok && cache.CoveredBy(s.query.Match) {
				label := caches.LabelOf(o.Key)
				matches[label] = append(matches[label], o)
			}
			after = o.Key
		}
		if err != nil || len(page) < objectstore.ListPage {
			return matches, err
		}
	}
}

// bucketGap keeps the cause in the log, because it can name the cluster's endpoint and credentials.
func (s *cacheSearch) bucketGap(ctx context.Context, err error) *pb.CacheGap {
	s.a.cfg.Log.WarnContext(ctx, "cannot reach a tenant's caches in the bucket", "tenant", s.query.Tenant, "error", err)
	return &pb.CacheGap{Problem: "the bucket is unavailable; see `slipway cluster status`"}
}

func (s *cacheSearch) addObject(o objectstore.Object, repo caches.Repo) {
	cache, _ := caches.ParseObject(o.Key) // it has matched
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.repos.admit(repo) {
		if cache.Actions && repo.ID == "" { // a removal outdates the other kinds without finding them
			s.unlabeled++
		}
		return
	}
	s.objects = append(s.objects, o.Key)
	if cache.Actions {
		s.objects = append(s.objects, o.Key+jobendpoint.CacheUseSuffix)
	}
	if cache.Outdated(caches.Reaching(s.query.Removals, repo.ID)) && !cache.Truncated {
		return
	}
	if cache.ToolScope != "" {
		s.addToolObject(cache, o, repo)
		return
	}
	m := &pb.CacheCopy{Id: path.Base(o.Key), Key: strings.ToValidUTF8(cache.Key, ""), Trust: cache.Trust, Bytes: new(float64(o.Size)), UsedAt: timestamppb.New(o.ModTime)}
	m.Repo = s.repos.name(repo)
	if cache.Actions {
		m.Scope = "actions"
	}
	run := caches.RunOfTransfer(o.Key)
	if run != "" {
		m.Scope = "run/" + string(run)
	}
	s.copies = append(s.copies, m)
}

// addToolObject sums up the objects of a scope in one copy. The caller holds mu.
func (s *cacheSearch) addToolObject(cache caches.Object, o objectstore.Object, repo caches.Repo) {
	m := s.tools[cache.ToolScope]
	if m == nil {
		m = &pb.CacheCopy{Id: cache.ToolScope, Key: cache.Key, Trust: cache.Trust, Repo: s.repos.name(repo), Bytes: new(float64)}
		s.tools[cache.ToolScope] = m
		s.copies = append(s.copies, m)
	}
	*m.Bytes += float64(o.Size)
	if o.ModTime.After(m.GetUsedAt().AsTime()) {
		m.UsedAt = timestamppb.New(o.ModTime)
	}
}

// ListCaches lists a tenant's caches.
func (s fleetService) ListCaches(ctx context.Context, req *pb.ListCachesRequest) (*pb.ListCachesResponse, error) {
	found, err := s.a.searchCaches(ctx, req.GetTenant(), req.GetRepo(), ci.CacheRemoval{Key: req.GetPrefix(), Prefix: true, Trust: req.GetTrust()})
	if err != nil {
		return nil, err
	}
	for _, gap := range found.gaps {
		gap.Deferred = false
	}
	return &pb.ListCachesResponse{Caches: found.copies, Gaps: found.gaps}, nil
}

// RemoveCaches commits a removal, which keeps the copies from later steps, and then deletes them.
// A member may remove protected caches too: a removal cannot put anything into a cache.
func (s fleetService) RemoveCaches(ctx context.Context, req *pb.RemoveCachesRequest) (*pb.RemoveCachesResponse, error) {
	if req.GetKey() == "" {
		return nil, ci.FieldErrorf(ci.Invalid, "key", "name the key of a cache; `slipway cache ls` lists them")
	}
	found, err := s.a.searchCaches(ctx, req.GetTenant(), req.GetRepo(), ci.CacheRemoval{Key: req.GetKey(), Prefix: req.GetPrefix(), Trust: req.GetTrust()})
	if err != nil {
		return nil, err
	}
	tenant := found.query.Tenant
	if len(found.copies) == 0 && len(found.objects) == 0 && len(found.gaps) == 0 {
		owner := cmp.Or(found.repos.wanted, "tenant "+string(tenant))
		return nil, ci.FieldErrorf(ci.NotFound, "key", "no cache of %s matches %q; `slipway cache ls` lists their keys and repositories", owner, req.GetKey())
	}
	if req.GetDryRun() {
		return &pb.RemoveCachesResponse{Removed: found.copies, Gaps: found.gaps, Repo: req.GetRepo()}, nil
	}
	err = s.a.propose(ctx, "", &state.RemoveCaches{
		Tenant: tenant, Key: req.GetKey(), Prefix: req.GetPrefix(), Trust: req.GetTrust(), Repo: found.repos.wanted, RepoIDs: found.repos.selected(),
	})
	if err != nil {
		return nil, err
	}
	found.query.Removals = state.CacheRemovalsOf(s.a.cfg.Store.View(), tenant)
	found.deleteCopies(ctx)
	return &pb.RemoveCachesResponse{Removed: found.copies, Gaps: found.gaps, Repo: req.GetRepo()}, nil
}

// deleteCopies deletes what the search has found. Its gaps replace those of the search.
func (s *cacheSearch) deleteCopies(ctx context.Context) {
	unreached := map[string]*pb.CacheGap{}
	for _, gap := range s.gaps {
		unreached[gap.GetAgent()] = gap
	}
	fromBucket := func(ctx context.Context) *pb.CacheGap {
		if len(s.objects) == 0 {
			return unreached[""]
		}
		ctx, cancel := context.WithTimeout(ctx, cacheRemoveWait)
		defer cancel()
		err := s.a.cfg.Caches.Delete(ctx, s.objects...)
		if err != nil {
			return s.bucketGap(ctx, err)
		}
		return unreached[""]
	}
	fromHost := func(ctx context.Context, ag *ci.Agent) *pb.CacheGap {
		wait := cacheRemoveWait
		if unreached[ag.Name] != nil {
			wait = cacheListWait
		}
		_, problem := askAgent(ctx, s.a, ag, orders.RemoveCaches, s.query, wait)
		return hostGap(ag, problem)
	}
	s.everywhere(ctx, fromBucket, fromHost)
}
