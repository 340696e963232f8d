package runview

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	diagnoseTimeout = 10 * time.Second
	// notableWait is the shortest wait, in seconds, whose cause is printed.
	notableWait = 1
)

// Diagnose fetches a run with its critical path and the excerpts of its failed steps.
func Diagnose(ctx context.Context, cl *slipway.Client, id string) (*pb.Run, error) {
	res, err := cl.Runs().GetRun(ctx, &pb.GetRunRequest{Run: id, Excerpts: true, CriticalPath: true})
	return res.GetRun(), err
}

// withDiagnosis returns a failed run as Diagnose does. The result that the caller has seen stands if that fails, or the run was retried.
func withDiagnosis(ctx context.Context, cl *slipway.Client, run *pb.Run) *pb.Run {
	if run.GetFailure() == nil {
		return run
	}
	ctx, cancel := context.WithTimeout(ctx, diagnoseTimeout)
	defer cancel()
	full, err := Diagnose(ctx, cl, run.GetId())
	if err != nil || !full.GetFinal() || full.GetRound() != run.GetRound() {
		return run
	}
	return full
}

// WithAllExcerpts returns a run in which each failed step has its excerpt, if its log can be read.
func WithAllExcerpts(ctx context.Context, cl *slipway.Client, run *pb.Run) *pb.Run {
	run = withDiagnosis(ctx, cl, run)
	ctx, cancel := context.WithTimeout(ctx, diagnoseTimeout)
	defer cancel()
	logs := slipway.Service(cl, slipwayv1connect.NewLogServiceClient)
	for _, s := range run.GetSteps() {
		if s.GetExcerpt() == nil && ci.StepState(s.GetState()).Failing() && len(s.GetAttempts()) > 0 {
			res, _ := logs.SearchLog(ctx, &pb.SearchLogRequest{Run: run.GetId(), Step: s.GetId(), Excerpt: true}) // PrintExcerpts counts the missing ones
			s.Excerpt = res.GetExcerpt()
		}
	}
	return run
}

// State returns the state of a listed run, and marks a pass that meets no gate because a user has changed the work.
func State(st render.Style, r *pb.Run) string {
	if r.GetAltered() != "" {
		return st.State(r.GetState()) + " (altered)"
	}
	return st.State(r.GetState())
}

// Cause says in one line which step of a listed run has failed, why the run waits, or how it was altered. It is empty for other runs.
func Cause(r *pb.Run) string {
	f := r.GetFailure()
	if f == nil {
		if r.GetState() == "failed" || r.GetState() == "timed_out" || r.GetState() == "expired" {
			return render.Text(cmp.Or(r.GetMessage(), r.GetReason()))
		}
		return render.Text(cmp.Or(r.GetAltered(), r.GetWaitReason().GetMessage()))
	}
	text := f.GetStep() + ": " + cmp.Or(f.GetMessage(), f.GetReason())
	if f.GetOtherSteps() > 0 {
		text += fmt.Sprintf(" (and %d more)", f.GetOtherSteps())
	}
	return render.Text(text)
}

// PrintExcerpts prints the excerpt of each step that has one, after an empty line.
func PrintExcerpts(w io.Writer, st render.Style, r *pb.Run) {
	for _, s := range r.GetSteps() {
		e := s.GetExcerpt()
		if e.GetUnavailable() != "" {
			fmt.Fprintf(w, "\ncannot read the log of %s: %s\n", s.GetId(), render.Text(e.GetUnavailable()))
		}
		lines := e.GetLines()
		if len(lines) == 0 {
			continue
		}
		name := s.GetId()
		if e.GetRun() != "" {
			name = e.GetStep() + ", in the child run of " + name
		}
		title := "End of the log of " + name
		if e.GetMatched() {
			title = "Error in the log of " + name
		}
		fmt.Fprintf(w, "\n%s (slipway logs %s):\n", st.Bold(title), loggedStep(r, s))
		width := len(fmt.Sprintf("%.0f", lines[len(lines)-1].GetLine()))
		for _, l := range lines {
			mark, text := " ", l.GetText()
			if e.GetMatched() && l.GetLine() == e.GetLine() {
				mark = ">"
				text = st.Red(text)
			}
			fmt.Fprintf(w, "%s %s  %s\n", mark, st.Dim(fmt.Sprintf("%*.0f", width, l.GetLine())), text)
		}
		if e.GetUnsearchedLines() > 0 {
			fmt.Fprintf(w, "  (the first %.0f lines were not searched)\n", e.GetUnsearchedLines())
		}
	}
	printUnquoted(w, r)
}

// printUnquoted counts the failures beyond the server's limit of excerpts.
func printUnquoted(w io.Writer, r *pb.Run) {
	var unquoted []*pb.Step
	anyQuoted := false
	for _, s := range r.GetSteps() {
		if s.GetExcerpt() != nil {
			anyQuoted = true
		} else if ci.StepState(s.GetState()).Failing() {
			unquoted = append(unquoted, s)
		}
	}
	if anyQuoted && len(unquoted) > 0 {
		fmt.Fprintf(w, "\nfailed steps without an excerpt: %d (read their logs, as in slipway logs %s)\n", len(unquoted), loggedStep(r, unquoted[0]))
	}
}

func inSeconds(seconds float64) string {
	return render.Duration(time.Duration(seconds * float64(time.Second)))
}

// TimeSpent returns Took, followed by the time since submission with its parts if the run has a critical path.
func TimeSpent(r *pb.Run, now time.Time) string {
	p := r.GetCriticalPath()
	if p == nil {
		return Took(r, now)
	}
	return fmt.Sprintf("%s; %s since submission (waiting %s, preparing %s, running %s)", Took(r, now),
		inSeconds(p.GetTotalSeconds()), inSeconds(p.GetWaitingSeconds()), inSeconds(p.GetPreparingSeconds()), inSeconds(p.GetRunningSeconds()))
}

// PrintPath prints a row for each step of a critical path, after an empty line.
func PrintPath(w io.Writer, p *pb.CriticalPath) error {
	var rows [][]string
	for rest := p.GetSegments(); len(rest) > 0; {
		step := rest[0].GetStep()
		sums := map[string]float64{}
		var causes []string
		for ; len(rest) > 0 && rest[0].GetStep() == step; rest = rest[1:] {
			s := rest[0]
			sums[s.GetPhase()] += s.GetSeconds()
			cause := strings.ReplaceAll(s.GetCause(), "_", " ")
			if cause != "" && s.GetSeconds() >= notableWait && !slices.Contains(causes, cause) {
				causes = append(causes, cause)
			}
		}
		if step != "" || len(causes) > 0 {
			rows = append(rows, []string{
				"  " + cmp.Or(step, "(run)"), inSeconds(sums["waiting"]), inSeconds(sums["preparing"]), inSeconds(sums["running"]), strings.Join(causes, ", "),
			})
		}
	}
	if len(rows) == 0 {
		return nil
	}
	fmt.Fprintln(w)
	return render.Table(w, []string{"CRITICAL PATH", "WAITING", "PREPARING", "RUNNING", "WAITED FOR"}, rows)
}
