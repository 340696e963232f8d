package evidence

import (
	"cmp"
	"fmt"

	"github.com/slipway-ci/slipway/shared/ci"
)

// maxNested bounds the text that a gap quotes from its child.
const maxNested = 300

// Unawaited is the gap of a trigger step that does not wait for its child.
func Unawaited(step string) ci.EvidenceGap {
	return ci.EvidenceGap{NoWork: "step " + step + " does not wait for its run"}
}

// OfChild judges the finished child of a trigger step as evidence for the parent's commit.
// child is nil if it was not started, or no longer exists.
func OfChild(parent *ci.Run, def *ci.Step, child *ci.Run) ci.EvidenceGap {
	if child == nil {
		return ci.EvidenceGap{NoWork: "step " + def.ID + " has no run"}
	}
	switch {
	case def.Finally, parent.Promotion() != nil: // they are no evidence anyway
		return ci.EvidenceGap{}
	case child.Source.SHA != parent.Source.SHA:
		return ci.EvidenceGap{NoWork: "step " + def.ID + " ran another commit"}
	}
	nested := func(why string) string {
		if why == "" {
			return ""
		}
		return fmt.Sprintf("in run %s of step %s, %s", child.ID, def.ID, ci.Cut(why, maxNested))
	}
	return ci.EvidenceGap{NoWork: nested(noWork(child)), Missing: nested(cmp.Or(altered(child), missing(child)))}
}
