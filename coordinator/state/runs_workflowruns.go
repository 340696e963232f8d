package state

import (
	"cmp"
	"iter"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/runs/branchstate"
	"github.com/slipway-ci/slipway/shared/ci"
)

// No filter has these two fields of the index runsListed.
const (
	byWorkflowKey = listFields + iota
	byWorkflowBranch
)

// workflowPrefix starts the keys of a workflow's runs, which end with the run's ID.
func workflowPrefix(tenant ci.TenantID, key ci.WorkflowKey) string {
	return listPrefix(byWorkflowKey, string(tenant)) + string(key) + sep
}

// workflowBranchPrefix starts the keys of a workflow's runs on a branch, which end with the run's CommitOrder and ID. A client
// can submit any workflow for any branch, so its runs are apart from those that the server has read from a link.
func workflowBranchPrefix(tenant ci.TenantID, key ci.WorkflowKey, branch string, linked bool) string {
	return listPrefix(byWorkflowBranch, string(tenant)) + join(string(key), strconv.FormatBool(linked), strconv.Quote(branch), "")
}

// workflowKeys emits the keys that list r under its workflow and its branch, unless other has the same.
// A debug run is no part of its workflow's history.
func workflowKeys(r, other *ci.Run, emit func(string)) {
	if r == nil || r.Debug != nil {
		return
	}
	// Of what the keys consist of, only the workflow of an existing run is ever replaced.
	if other != nil && workflowName(r) == workflowName(other) {
		return
	}
	key := r.WorkflowKey()
	if other != nil && key == other.WorkflowKey() {
		return
	}
	emit(workflowPrefix(r.Tenant, key) + string(r.ID))
	branch := branchstate.BranchOf(r)
	if branch != "" {
		emit(workflowBranchPrefix(r.Tenant, key, branch, r.Trigger != nil) + join(string(r.CommitOrder()), string(r.ID)))
	}
}

// listedUnder yields the runs whose keys have a prefix, in descending order. A run that the caller does not read costs nothing.
func (t *tables) listedUnder(prefix string) iter.Seq[*ci.Run] {
	return func(yield func(*ci.Run) bool) {
		t.runs.indexes[runsListed].set.Descend(prefix+"\xff", func(key string) bool {
			if !strings.HasPrefix(key, prefix) {
				return false
			}
			r, _ := t.runs.get(ci.RunID(key[strings.LastIndex(key, sep)+1:]))
			return yield(r)
		})
	}
}

// WorkflowsOf returns the workflows of which a tenant has runs that are not archived. That of an uploaded work tree
// is listed only if no other workflow includes it.
func WorkflowsOf(v *View, tenant ci.TenantID) (keys []ci.WorkflowKey) {
	prefixes := []string{listPrefix(byWorkflowKey, string(tenant))}
	for bound := "\xff"; ; {
		rest := newestBelow(v.t.runs.indexes[runsListed], prefixes, bound)
		if rest == "" {
			return keys
		}
		bound = split(rest)[0] + sep
		key := ci.WorkflowKey(split(rest)[0])
		// In descending order, a key without a location follows those that include it.
		if len(keys) == 0 || !keys[len(keys)-1].Includes(key) {
			keys = append(keys, key)
		}
	}
}

// LatestOfWorkflow returns the newest runs of one of WorkflowsOf, newest first.
func LatestOfWorkflow(v *View, tenant ci.TenantID, key ci.WorkflowKey, limit int) (runs []*ci.Run) {
	for _, part := range slices.Compact([]ci.WorkflowKey{key, key.WithoutLocation()}) {
		end := len(runs) + limit
		for r := range v.t.listedUnder(workflowPrefix(tenant, part)) {
			runs = append(runs, r)
			if len(runs) == end {
				break
			}
		}
	}
	slices.SortFunc(runs, func(a, b *ci.Run) int { return cmp.Compare(b.ID, a.ID) })
	return runs[:min(len(runs), limit)]
}
