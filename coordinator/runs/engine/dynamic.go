package engine

import (
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// endNotUploaded ends a ready dynamic step whose uploader has not passed, and reports whether it did.
// An earlier attempt added the step, and a new run with the same results would not have it.
func (p *pass) endNotUploaded(i int) bool {
	uploader := p.uploader(i)
	if uploader == nil || uploader.State == ci.StepPassed {
		return false
	}
	message := uploader.ID + " has not uploaded this step again"
	switch {
	case !uploader.State.Satisfies():
		return p.end(i, ci.StepNotRun, ci.ReasonDependencyFailed, message, "")
	case p.def(i).Guarded() && uploader.Reason != ci.ReasonIfFalse:
		return false // only the workflow's own conditions waive an approval
	case uploader.State == ci.StepSkipped:
		return p.end(i, ci.StepSkipped, uploader.Reason, message, "")
	default:
		return p.end(i, ci.StepSkipped, ci.ReasonDependencyFailed, message, "")
	}
}

// uploader returns the step that added step i, or nil for a step of the workflow file.
func (p *pass) uploader(i int) *ci.StepRun {
	for _, id := range p.def(i).Needs {
		j := p.find(id)
		upload := p.def(j).Upload
		if upload != nil && slices.Contains(upload.Steps, p.def(i).ID) {
			return p.run.Steps[j]
		}
	}
	return nil
}
