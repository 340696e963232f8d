package runview

import (
	"cmp"
	"io"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// subjectWidth is how many characters of a subject a terminal's table shows.
const subjectWidth = 50

// ShortID returns the end of a run's ID, which is its random part. The web UI shows the same.
func ShortID(id string) string { return id[max(0, len(id)-8):] }

// Name returns a run's workflow and number, such as ci#12, or only the workflow of a run without a number.
// In a monorepo, its directory follows.
func Name(r *pb.Run) string {
	name := cmp.Or(r.GetName(), r.GetWorkflow())
	if r.GetDebug() != nil {
		name = "debug of " + cmp.Or(r.GetDebug().GetRunName(), name)
	}
	if r.GetDirectory() != "" {
		name += " (" + r.GetDirectory() + ")"
	}
	return render.Text(name)
}

// Subject returns the title of a run's pull request or the subject of its commit, or "".
func Subject(r *pb.Run) string { return render.Subject(r.GetChange()) }

// SubjectCell is Subject for a table on w.
func SubjectCell(w io.Writer, r *pb.Run) string { return render.Cell(w, Subject(r), subjectWidth) }

// Commit returns the start of a run's commit ID, a plus if the work tree had changes, and the branch or tag.
func Commit(r *pb.Run) string {
	text := r.GetSha()[:min(len(r.GetSha()), 8)]
	if r.GetDirty() {
		text += "+"
	}
	return cmp.Or(strings.TrimSpace(text+" "+render.Text(cmp.Or(r.GetBranch(), r.GetTag()))), "-")
}

// Took returns a run's duration so far, which leaves out its waits.
func Took(r *pb.Run, now time.Time) string {
	if r == nil || r.DurationSeconds == nil {
		return "-"
	}
	took := time.Duration(r.GetDurationSeconds() * float64(time.Second))
	if r.GetWorkingSince() != nil {
		took += max(now.Sub(r.GetWorkingSince().AsTime()), 0)
	}
	return render.Duration(took)
}
