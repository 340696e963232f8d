package pipeline

import (
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	mainRef  = forge.BranchPrefix + "main"
	patchRef = forge.BranchPrefix + "release/1.x"
	tagRef   = forge.TagPrefix + "v1"
)

// startAt starts a protected run of a workflow for a branch or a tag.
func (b *bed) startAt(workflow, ref, commit string) ci.RunID {
	b.Helper()
	return b.start(workflow, "main", commit, func(r *submit.Request) {
		r.Source.Ref = ref
		r.Source.Branch = strings.TrimPrefix(ref, forge.BranchPrefix)
		if tag, ok := strings.CutPrefix(ref, forge.TagPrefix); ok {
			r.Source.Branch = ""
			r.Source.Tag = tag
		}
	})
}

// commitOn moves a branch to a commit, as a force push does, and adds one.
func (b *bed) commitOn(ref, parent string) string {
	b.forge.SetRef(repoName, ref, parent)
	return b.commit(strings.TrimPrefix(ref, forge.BranchPrefix), nil)
}

// finishFirst completes one run, and makes its release, while all others wait for an agent.
func (b *bed) finishFirst(run ci.RunID) {
	execute := func() {
		r := b.view().Run(run)
		for _, s := range r.Steps {
			if at := s.Last(); at != nil && at.State == ci.AttemptQueued {
				b.finish(r, s.ID, at.ID)
			}
		}
	}
	b.until(func() bool { return b.view().Run(run).State.Terminal() }, b.schedule, execute)
	b.check(b.releaseBuilds(b.Context(), link))
}
