package state

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// MaxSummaries is how many archived runs of all tenants keep a summary in the state.
const MaxSummaries = 100_000

// RunSummary is what names a run in a search. The state keeps it when the run is archived.
type RunSummary struct {
	ID          ci.RunID
	Tenant      ci.TenantID
	Workflow    string
	Number      int        `json:",omitempty"`
	Repo        string     `json:",omitempty"` // see ci.RepoName
	SHA         string     `json:",omitempty"`
	Branch      string     `json:",omitempty"`
	Tag         string     `json:",omitempty"`
	PullRequest int        `json:",omitempty"`
	Change      *ci.Change `json:",omitempty"`
	State       ci.RunState
	CreatedAt   time.Time
}

func summarize(r *ci.Run) *RunSummary {
	s := &RunSummary{
		ID: r.ID, Tenant: r.Tenant, Workflow: workflowName(r), Number: r.Number, Repo: ci.RepoName(r.Source, r.Change),
		SHA: r.Source.SHA, Branch: r.Source.Branch, Tag: r.Source.Tag, Change: r.Change, State: r.State, CreatedAt: r.CreatedAt,
	}
	if r.Trigger != nil {
		s.PullRequest = r.Trigger.PullRequest
	}
	return s
}

func summaryKey(tenant ci.TenantID, run ci.RunID) string { return join(string(tenant), string(run)) }

var (
	summaryTable = register(tableSpec[string, *RunSummary]{
		name: "runsummary", field: func(t *tables) **table[string, *RunSummary] { return &t.summaries },
		less:   cmp.Less[string],
		decode: func(t *tables, raw []byte) error { return into(raw, t.putSummary) },
	})
	summaryCountTable = register(tableSpec[string, int]{
		field: func(t *tables) **table[string, int] { return &t.summaryCounts }, less: cmp.Less[string],
	})
)

func (t *tables) putSummary(s *RunSummary) {
	key := summaryKey(s.Tenant, s.ID)
	if _, again := t.summaries.get(key); !again {
		n, _ := t.summaryCounts.get(string(s.Tenant))
		t.summaryCounts.put(string(s.Tenant), n+1)
	}
	t.summaries.put(key, s)
}

// keepSummary stores the summary of a run that is being archived. Beyond the limit, the tenant
// with the most summaries loses its oldest, so that a busy tenant cannot displace the others.
func (t *tables) keepSummary(r *ci.Run, limit int) {
	if t.level.Level < 4 {
		return
	}
	t.putSummary(summarize(r))
	if t.summaries.len() <= limit {
		return
	}
	var largest, oldest string
	most := 0
	t.summaryCounts.scan(func(tenant string, n int) bool {
		if n > most {
			largest, most = tenant, n
		}
		return true
	})
	t.summaries.ascend(join(largest, ""), func(key string, _ *RunSummary) bool {
		oldest = key
		return false
	})
	t.summaries.delete(oldest)
	t.summaryCounts.put(largest, most-1)
}

// Summaries reads the summaries of runs, whether they are archived or not.
type Summaries struct{ v *View }

// SummariesOf returns the summaries in a view.
func SummariesOf(v *View) Summaries { return Summaries{v} }

// Get returns the summary of a tenant's run, or nil.
func (s Summaries) Get(tenant ci.TenantID, run ci.RunID) *RunSummary {
	if r := s.v.Run(run); r != nil && r.Tenant == tenant {
		return summarize(r)
	}
	archived, _ := s.v.t.summaries.get(summaryKey(tenant, run))
	return archived
}

// Each calls fn once for each run of a tenant, in no particular order.
func (s Summaries) Each(tenant ci.TenantID, fn func(*RunSummary)) {
	prefix := summaryKey(tenant, "")
	s.v.t.summaries.ascend(prefix, func(key string, archived *RunSummary) bool {
		if !strings.HasPrefix(key, prefix) {
			return false
		}
		if s.v.Run(archived.ID) == nil { // otherwise it has been restored for a retry
			fn(archived)
		}
		return true
	})
	s.v.MatchingRuns(func(t ci.TenantID) bool { return t == tenant }, RunFilter{}, "", func(r *ci.Run) bool {
		fn(summarize(r))
		return true
	})
}

// Len returns an upper bound of the number of runs that have a summary.
func (s Summaries) Len() int { return s.v.t.runs.len() + s.v.t.summaries.len() }

// Repos returns the repository names of the visible runs that are not archived. It skips from
// name to name in the index, so its cost does not depend on the number of runs.
func (s Summaries) Repos(visible func(ci.TenantID) bool) (names []string) {
	field := listPrefix(byRepo, "")[:1]
	for from := field; ; {
		key := ""
		s.v.t.runs.indexes[runsListed].set.Ascend(from, func(k string) bool {
			key = k
			return false
		})
		length, rest, _ := strings.Cut(strings.TrimPrefix(key, field), sep)
		n, err := strconv.Atoi(length)
		if !strings.HasPrefix(key, field) || err != nil {
			return names
		}
		s.v.MatchingRuns(visible, RunFilter{Repo: rest[:n]}, "", func(*ci.Run) bool {
			names = append(names, rest[:n])
			return false
		})
		from = listPrefix(byRepo, rest[:n]) + "\xff"
	}
}
