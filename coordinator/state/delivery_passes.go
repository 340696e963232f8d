package state

import (
	"cmp"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/delivery/evidence"
	"github.com/slipway-ci/slipway/shared/ci"
)

// maxPassFiles bounds the workflow files of one link whose passes are kept.
const maxPassFiles = 200

// workflowPasses records on which commits the steps with if_changed of a workflow file have passed. It outlives the runs.
type workflowPasses struct {
	Repo   ci.RepoID
	File   string
	Passes []evidence.Pass // newest first
}

func (p *workflowPasses) key() string { return join(string(p.Repo), p.File) }

var passTable = register(tableSpec[string, *workflowPasses]{
	name: "pass", field: func(t *tables) **table[string, *workflowPasses] { return &t.passes },
	less: cmp.Less[string], key: (*workflowPasses).key,
})

// PassesOf returns the recent passes of a link's workflow file, newest first.
func PassesOf(v *View, link ci.RepoID, file string) []evidence.Pass {
	row, ok := v.t.passes.get(join(string(link), file))
	if !ok {
		return nil
	}
	return row.Passes
}

// recordPass notes what a run of a link has shown, when it has just ended.
func (x *tx) recordPass(r *ci.Run) {
	t := r.Trigger
	pass, counts := evidence.PassOf(r)
	if !counts || x.view().Repo(t.Repo) == nil {
		return
	}
	earlier := PassesOf(x.view(), t.Repo, t.File)
	if earlier == nil {
		x.evictPasses(t.Repo)
	}
	row := &workflowPasses{Repo: t.Repo, File: t.File, Passes: evidence.AddPass(earlier, pass)}
	x.t.passes.put(row.key(), row)
}

// evictPasses drops the file that ran least recently, if the link is at its limit.
func (x *tx) evictPasses(link ci.RepoID) {
	_, rows := repoRows(x.t.passes, link)
	if len(rows) < maxPassFiles {
		return
	}
	oldest := slices.MinFunc(rows, func(a, b *workflowPasses) int { return cmp.Compare(a.Passes[0].Run, b.Passes[0].Run) })
	x.t.passes.delete(oldest.key())
}
