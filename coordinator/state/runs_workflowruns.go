package state

import (
	"iter"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// namedWorkflow is a workflow as users know it. Unlike ci.WorkflowID, it is the same for a pushed run and a submitted
// one, so it must not decide trust.
type namedWorkflow struct {
	tenant                ci.TenantID
	repo, directory, name string
}

// namedWorkflowOf returns the zero value for a debug run, which is no part of its workflow's history.
func namedWorkflowOf(r *ci.Run) namedWorkflow {
	if r == nil || r.Debug != nil {
		return namedWorkflow{}
	}
	return namedWorkflow{r.Tenant, ci.RepoName(r.Source, r.Change), r.Directory(), workflowName(r)}
}

// workflowsPrefix starts a tenant's keys in the index runsListed. No filter has the field listFields.
func workflowsPrefix(tenant ci.TenantID) string { return listPrefix(listFields, string(tenant)) }

// prefix starts the keys of the workflow's runs. Because of the quotes, it starts no key of another workflow.
func (w namedWorkflow) prefix() string {
	return workflowsPrefix(w.tenant) + strconv.Quote(w.repo) + strconv.Quote(w.directory) + strconv.Quote(w.name)
}

// workflowKey emits the key that lists r under its workflow, unless other has the same.
func workflowKey(r, other *ci.Run, emit func(string)) {
	w := namedWorkflowOf(r)
	if w != (namedWorkflow{}) && w != namedWorkflowOf(other) {
		emit(w.prefix() + string(r.ID))
	}
}

// RunsByWorkflow yields a sequence for each workflow of each repository of a tenant. It has the runs that are not
// archived, newest first, and is never empty. A run that the caller does not read costs nothing.
func RunsByWorkflow(v *View, tenant ci.TenantID) iter.Seq[iter.Seq[*ci.Run]] {
	x := v.t.runs.indexes[runsListed]
	runs := func(prefix string) iter.Seq[*ci.Run] {
		return func(yield func(*ci.Run) bool) {
			x.set.Descend(prefix+"\xff", func(key string) bool {
				id, ok := strings.CutPrefix(key, prefix)
				return ok && yield(v.Run(ci.RunID(id)))
			})
		}
	}
	return func(yield func(iter.Seq[*ci.Run]) bool) {
		prefixes := []string{workflowsPrefix(tenant)}
		for bound := "\xff"; ; {
			key := newestBelow(x, prefixes, bound)
			if key == "" {
				return
			}
			bound = key[:strings.LastIndexByte(key, '"')+1] // without the run's ID
			if !yield(runs(prefixes[0] + bound)) {
				return
			}
		}
	}
}
