package state

import (
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// RunFilter selects runs. An empty field matches every run.
type RunFilter struct {
	State    ci.RunState
	Workflow string
	Branch   string
	// CreatedBy is the name of an actor of any kind.
	CreatedBy string
	// SHA is a lowercase prefix of the commit.
	SHA string
	// Repo is the name of the repository; see ci.RepoName.
	Repo string
}

// Matches reports whether a run passes the filter.
func (f RunFilter) Matches(r *ci.Run) bool {
	return (f.State == "" || r.State == f.State) &&
		(f.Workflow == "" || workflowName(r) == f.Workflow) &&
		(f.Branch == "" || r.Source.Branch == f.Branch) &&
		(f.CreatedBy == "" || r.CreatedBy.Name == f.CreatedBy) &&
		(f.Repo == "" || ci.RepoName(r.Source, r.Change) == f.Repo) &&
		strings.HasPrefix(r.Source.SHA, f.SHA)
}

func workflowName(r *ci.Run) string {
	if r.Workflow == nil {
		return ""
	}
	return r.Workflow.Name
}

// The index runsListed holds one posting list for each value of each of these fields.
const (
	byTenant = iota
	byState
	byWorkflow
	byBranch
	byCreator
	bySHA
	byRepo
	listFields
)

// indexedSHA is the length of the commit prefix in the index: git's shortest abbreviation.
const indexedSHA = 4

// listValues holds a value for each indexed field. Empty values are not indexed.
type listValues [listFields]string

func (f RunFilter) values() listValues {
	v := listValues{byState: string(f.State), byWorkflow: f.Workflow, byBranch: f.Branch, byCreator: f.CreatedBy, byRepo: f.Repo}
	if len(f.SHA) >= indexedSHA {
		v[bySHA] = f.SHA[:indexedSHA]
	}
	return v
}

func runValues(r *ci.Run) listValues {
	if r == nil {
		return listValues{}
	}
	v := RunFilter{State: r.State, Workflow: workflowName(r), Branch: r.Source.Branch, CreatedBy: r.CreatedBy.Name, SHA: r.Source.SHA}.values()
	v[byTenant], v[byRepo] = string(r.Tenant), ci.RepoName(r.Source, r.Change)
	return v
}

// listPrefix starts the keys of a posting list. The length keeps a value that contains the
// separator out of the list of another.
func listPrefix(field int, value string) string {
	return string(rune('a'+field)) + strconv.Itoa(len(value)) + sep + value
}

// listKeys emits the keys of r that other does not have. Most changes of a run have none.
func listKeys(r, other *ci.Run, emit func(string)) {
	shared := runValues(other)
	for field, value := range runValues(r) {
		if value != "" && value != shared[field] {
			emit(listPrefix(field, value) + string(r.ID))
		}
	}
	workflowKeys(r, other, emit)
}

// MatchingRuns calls fn for each run of a visible tenant that passes the filter, newest
// first, until fn returns false. A non-empty before excludes that run and newer ones.
//
// It intersects the posting lists by seeking each to the candidate of the others, so
// its cost is bounded by the shortest list and not by the number of runs.
func (v *View) MatchingRuns(visible func(ci.TenantID) bool, f RunFilter, before ci.RunID, fn func(*ci.Run) bool) {
	terms := v.listTerms(visible, f)
	each := func(r *ci.Run) bool { return !visible(r.Tenant) || !f.Matches(r) || fn(r) }
	if len(terms) == 0 {
		v.RunsDesc(before, each)
		return
	}
	bound := string(before)
	if bound == "" {
		bound = "\xff"
	}
	x := v.t.runs.indexes[runsListed]
	for candidate, agreed, i := "", 0, 0; ; i = (i + 1) % len(terms) {
		id := newestBelow(x, terms[i], bound)
		if id == "" {
			return
		}
		if id != candidate {
			candidate, agreed, bound = id, 0, id+sep // the smallest string above id
		}
		if agreed++; agreed == len(terms) {
			if !each(v.Run(ci.RunID(id))) {
				return
			}
			bound = id
		}
	}
}

// listTerms returns the posting lists to intersect. A term is the union of its prefixes.
func (v *View) listTerms(visible func(ci.TenantID) bool, f RunFilter) (terms [][]string) {
	var tenants []string
	v.t.tenants.scan(func(id ci.TenantID, _ *ci.Tenant) bool {
		if visible(id) {
			tenants = append(tenants, listPrefix(byTenant, string(id)))
		}
		return true
	})
	if len(tenants) < v.t.tenants.len() {
		terms = append(terms, tenants)
	}
	for field, value := range f.values() {
		if value != "" {
			terms = append(terms, []string{listPrefix(field, value)})
		}
	}
	return terms
}

// newestBelow returns the greatest run ID below bound in any of the lists, or "".
func newestBelow(x index, prefixes []string, bound string) (newest string) {
	for _, prefix := range prefixes {
		from := prefix + bound
		x.set.Descend(from, func(key string) bool {
			if id, ok := strings.CutPrefix(key, prefix); ok && key != from {
				newest = max(newest, id)
			}
			return key == from
		})
	}
	return newest
}
