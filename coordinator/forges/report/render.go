package report

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/dependabot"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	maxLogs   = 3 // quoted in one report
	tailLines = 30
	maxTail   = 4 << 10 // bytes
	maxRows   = 50      // steps of one run
	// maxBody leaves room for the replies and the footer.
	maxBody = forge.MaxTextSize - 8<<10
)

// result is a check with what there is to show of it.
type result struct {
	ci.Check
	Title string
	URL   string
	Logs  map[string]quote // by step
	run   *ci.Run          // nil if the check has none, or it was deleted

	findings findings
}

// marker identifies the comment of a link. It survives unlinking and linking again.
func marker(r *ci.Repo) string {
	return fmt.Sprintf("%.8x", sha256.Sum256([]byte(string(r.Tenant)+"\x00"+r.Dir)))
}

// summarize returns a result's state and one line of plain text.
func summarize(res result) (forge.State, string) {
	switch r := res.run; {
	case res.State == ci.CheckSkipped:
		return forge.StateSkipped, "Skipped: " + res.Message
	case res.State == ci.CheckApproval:
		return forge.StatePending, "Not started: " + res.Message
	case res.State == ci.CheckOmitted:
		return forge.StatePending, "Not started: " + res.Message + "; comment /retry to start it"
	case res.State == ci.CheckInvalid:
		return forge.StateFailure, res.Message
	case res.State == ci.CheckRefused:
		return forge.StateFailure, "Not started: " + res.Message
	case r == nil:
		return forge.StateCanceled, "The run's record was deleted"
	case r.Held && r.Cancel == nil:
		return forge.StatePending, "Waiting for its concurrency group"
	case r.State == ci.RunQueued:
		return forge.StatePending, "Queued"
	case r.State == ci.RunBlocked:
		return forge.StatePending, "Waiting for an approval in Slipway"
	case !r.State.Terminal():
		return forge.StateRunning, "Running"
	case r.State == ci.RunPassed && r.Actions != nil && !slices.ContainsFunc(r.Steps, func(s *ci.StepRun) bool { return s.Reason != ci.ReasonIfFalse }):
		return forge.StateSkipped, "Skipped: no job ran, because their conditions are false"
	case r.State == ci.RunPassed:
		return forge.StateSuccess, passed(r)
	case r.State == ci.RunCanceled && r.Reason == ci.ReasonUnsupported && onlyExcluded(r):
		return forge.StateSkipped, "Skipped: no job ran; " + r.Message
	case r.State == ci.RunCanceled && r.Reason == ci.ReasonUnsupported:
		return forge.StateCanceled, "Not run: every job needs another operating system or CPU architecture"
	case r.State == ci.RunCanceled:
		return forge.StateCanceled, strings.TrimSuffix("Canceled: "+r.Message, ": ")
	default:
		what := map[ci.RunState]string{ci.RunTimedOut: "Timed out", ci.RunExpired: "Expired"}[r.State]
		return forge.StateFailure, strings.TrimSuffix(cmp.Or(what, "Failed")+": "+r.Message, ": ")
	}
}

// onlyExcluded reports whether the link names every job that the run would have started.
func onlyExcluded(r *ci.Run) bool {
	other := func(s *ci.StepRun) bool { return s.Reason != ci.ReasonExcluded && s.Reason != ci.ReasonIfFalse }
	return r.Actions != nil && len(r.Actions.LeaveOut) > 0 && !r.Actions.ExcludeUnsupported && !slices.ContainsFunc(r.Steps, other)
}

// passed says when a run is green only because a user skipped a step, or although some jobs were not run.
func passed(r *ci.Run) string {
	text := "Passed"
	if i := slices.IndexFunc(r.Steps, func(s *ci.StepRun) bool { return s.State == ci.StepSkipped && s.SkipNote != "" }); i >= 0 {
		text += fmt.Sprintf("; %s skipped %s", r.Steps[i].SkippedBy.Name, r.Steps[i].ID)
	}
	omitted := func(s *ci.StepRun) bool {
		return s.Reason == ci.ReasonUnsupported || s.Reason == ci.ReasonLeftOut || s.Reason == ci.ReasonExcluded
	}
	if r.Message != "" && slices.ContainsFunc(r.Steps, omitted) {
		text += "; " + r.Message
	}
	return text
}

func status(res result) forge.Status {
	s := forge.Status{Name: res.Name, URL: res.URL, ExternalID: string(res.Run)}
	s.State, s.Description = summarize(res)
	warnings := res.warnings()
	if len(warnings) > 0 {
		s.Description += "; warning: " + position(warnings[0])
	}
	s.Description = oneLine(s.Description)
	if s.State != forge.StatePending && s.State != forge.StateRunning { // the steps would be out of date
		s.Summary, s.Annotations = section(res), slices.Clone(res.findings.marks)
	}
	for _, p := range res.Problems {
		s.Annotations = append(s.Annotations, forge.Annotation{
			Path: res.File, Line: p.Line, Column: p.Column, Message: p.Message, Warning: res.State == ci.CheckSkipped,
		})
	}
	if s.Summary != "" { // a check run keeps its first annotations, and the run's findings come last
		for _, w := range warnings {
			s.Annotations = append(s.Annotations, forge.Annotation{Path: w.File, Line: w.Line, Column: w.Column, Message: w.Message, Warning: true})
		}
	}
	return s
}

func (res result) warnings() []ci.Warning {
	if res.run == nil {
		return nil
	}
	return res.run.Warnings
}

// position returns a warning with its file's base name, to fit a status.
func position(w ci.Warning) string {
	w.File = path.Base(w.File)
	return w.String()
}

// mergeState is what a comment says about the merge of its pull request.
type mergeState struct {
	queue       bool   // a review policy applies, so /merge works
	deployments string // Markdown; empty until it is merged
}

func heading(r *ci.Repo) string {
	return fmt.Sprintf("### Slipway results for %s\n\n", code(path.Join(string(r.Tenant), r.Dir)))
}

// comment renders a pull request's summary. Every text that a user controls is in a code
// span or a code block, where Markdown, HTML, mentions and commands have no effect.
func comment(r *ci.Repo, h *ci.Head, sandbox sandboxResult, merge mergeState, results []result) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%sCommit %s\n\n%s", heading(r), h.Commit, merge.deployments)
	b.WriteString(sandbox.section(h.Commit))
	b.WriteString(sandbox.Change)
	if len(results) == 0 {
		b.WriteString("No workflow runs for this commit.\n\n")
	}
	for i, res := range results {
		text := section(res)
		if b.Len()+len(text) > maxBody {
			fmt.Fprintf(&b, "%d more workflows do not fit here; see the commit's checks.\n\n", len(results)-i)
			break
		}
		b.WriteString(text)
	}
	if slices.ContainsFunc(results, func(res result) bool { return res.State == ci.CheckApproval }) {
		fmt.Fprintf(&b, "This pull request comes from a fork. After reviewing it, a maintainer can start it with %s.\n\n", code("/ok-to-test "+h.Commit))
	}
	if dependabot.Starts(h) && h.Open() {
		fmt.Fprintf(&b, "Dependabot's commits run without secrets. After reviewing this one, a maintainer can run it with them: %s.\n\n", code("/ok-to-test "+h.Commit))
	}
	for _, reply := range h.Pull.Replies {
		fmt.Fprintf(&b, "- %s\n", code(reply))
	}
	b.WriteString("\nCommands for users with write access: `/retry [STEP...]`, `/skip STEP REASON`, `/cancel`")
	if merge.queue && !h.Pull.Closed {
		b.WriteString(", `/merge`")
	}
	return b.String() + "\n"
}

var icons = map[forge.State]string{
	forge.StatePending: "⏳", forge.StateRunning: "⏳", forge.StateSuccess: "✅",
	forge.StateFailure: "❌", forge.StateCanceled: "🚫", forge.StateSkipped: "⏭️",
}

// section renders one workflow as Markdown.
func section(res result) string {
	var b strings.Builder
	state, text := summarize(res)
	fmt.Fprintf(&b, "#### %s %s\n\n%s", icons[state], code(res.Title), code(text))
	if res.URL != "" {
		fmt.Fprintf(&b, " · [run %s](<%s>)", res.Run, res.URL)
	}
	b.WriteString("\n\n")
	for _, p := range res.Problems[min(1, len(res.Problems)):] { // the first is in the text
		b.WriteString(code(fmt.Sprintf("%s:%d:%d: %s", path.Base(res.File), p.Line, p.Column, p.Message)) + "\n\n")
	}
	if res.run == nil {
		return b.String()
	}
	for _, w := range res.run.Warnings {
		b.WriteString("⚠️ " + code(position(w)) + "\n\n")
	}
	steps(&b, res.run)
	b.WriteString(res.findings.markdown)
	for _, s := range res.run.Steps {
		b.WriteString(res.Logs[s.ID].markdown(res, s.ID))
	}
	return b.String()
}

// quote is the excerpt of a failed step's log.
type quote struct {
	text    string
	matched bool // it shows a recognized error
	attempt int
	line    int64 // 0 if it is unknown
	// child and childStep have the log if the failed step is a trigger.
	child     ci.RunID
	childStep string
}

func (q quote) markdown(res result, step string) string {
	if q.text == "" {
		return ""
	}
	name := code(step)
	if q.child != "" {
		name = code(q.childStep) + ", in the child run of " + name
		step = q.childStep
		res.URL = strings.Replace(res.URL, string(res.Run), string(q.child), 1)
		res.Run = q.child
	}
	title := "End of the log of " + name
	if q.matched {
		title = "Error in the log of " + name
	}
	if q.line > 0 && res.URL != "" {
		title += fmt.Sprintf(", [line %d](<%s/steps/%s?attempt=%d#L%d>)", q.line, res.URL, url.PathEscape(step), q.attempt, q.line)
	}
	return fmt.Sprintf("%s (all of it: %s):\n\n%s\n", title, code("slipway logs "+string(res.Run)+"/"+step), block(plain(q.text)))
}

func steps(b *strings.Builder, r *ci.Run) {
	// An id is what commands take, and the name of a job is what its authors know.
	names, shown := map[string]string{}, slices.Clone(r.Steps)
	if r.Workflow != nil && r.Workflow.Actions != nil {
		for i := range r.Workflow.Steps {
			def := &r.Workflow.Steps[i]
			if def.Name != def.ID {
				names[def.ID] = " " + cell(ci.Cut(def.Name, 100))
			}
			if def.Actions != nil && def.Actions.Expands {
				shown = slices.DeleteFunc(shown, func(s *ci.StepRun) bool { return s.ID == def.ID && s.State == ci.StepPassed })
			}
		}
	}
	total := len(shown)
	if len(shown) > maxRows { // failures first
		shown = slices.Concat(
			slices.DeleteFunc(slices.Clone(shown), func(s *ci.StepRun) bool { return !s.State.Failing() }),
			slices.DeleteFunc(slices.Clone(shown), func(s *ci.StepRun) bool { return s.State.Failing() }))[:maxRows]
	}
	b.WriteString("| Step | Result | Time | Detail |\n|---|---|---|---|\n")
	for _, s := range shown {
		state, took, detail := "pending", "", ""
		if s.State.Terminal() {
			state, detail = strings.ReplaceAll(string(s.State), "_", " "), cmp.Or(s.SkipNote, s.Message, string(s.Reason))
			if !s.StartedAt.IsZero() {
				took = s.FinishedAt.Sub(s.StartedAt).Round(time.Second).String()
			}
		}
		fmt.Fprintf(b, "| %s | %s | %s | %s |\n", cell(s.ID)+names[s.ID], state, took, cell(ci.Cut(detail, 200)))
	}
	if more := total - len(shown); more > 0 {
		fmt.Fprintf(b, "| %d more | | | |\n", more)
	}
	b.WriteString("\n")
}
