package trycmd

import (
	"cmp"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

// progress prints the jobs of several runs. On a terminal, each unfinished job has one live line, and only failed
// jobs print their logs. Elsewhere, it prints each line of each log as it arrives.
type progress struct {
	out   io.Writer
	style render.Style
	board *render.Board // nil without a terminal
	// streams means that log lines are printed as they arrive.
	streams bool
	// offersLogs means that `slipway logs` works after the command.
	offersLogs bool

	mu    sync.Mutex
	jobs  []*job
	width int // of the labels
}

// job is a step of a run. The progress's mutex guards its fields.
type job struct {
	label, run string
	step       *pb.Step
	log        *jobLog
	// wait says why it has not started.
	wait  string
	ended bool
}

// newProgress returns a progress that writes where the command's result does not go.
func newProgress(env *cli.Env) *progress {
	out := env.Out
	if env.Output != "table" {
		out = env.Err
	}
	board := render.NewBoard(out)
	return &progress{out: out, style: env.Style(out), board: board, streams: board == nil, offersLogs: env.OwnFleet == nil}
}

func (p *progress) add(label, run string, step *pb.Step) *job {
	p.mu.Lock()
	defer p.mu.Unlock()
	j := &job{label: render.Text(label), run: run, step: step, log: &jobLog{}}
	p.jobs = append(p.jobs, j)
	if step.GetState() != string(ci.StepSkipped) {
		p.width = max(p.width, len(j.label))
	}
	return j
}

func (p *progress) update(j *job, step *pb.Step) {
	p.mu.Lock()
	defer p.mu.Unlock()
	j.step = step
}

// beginAttempt returns the log of a job's next attempt.
func (p *progress) beginAttempt(j *job, number int32) *jobLog {
	p.mu.Lock()
	defer p.mu.Unlock()
	j.log, j.wait = &jobLog{}, ""
	if number > 1 {
		p.stream(j, p.style.Dim(fmt.Sprint("attempt ", number)))
	}
	return j.log
}

func (p *progress) line(j *job, log *jobLog, text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stream(j, log.add(text)...)
}

func (p *progress) waits(j *job, why string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if why != j.wait && why != "" && p.board == nil {
		p.print(p.prefix(j) + "waits: " + why + "\n")
	}
	j.wait = why
}

func (p *progress) note(text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.print(text + "\n")
}

func (p *progress) stream(j *job, lines ...string) {
	if !p.streams {
		return
	}
	for _, line := range lines {
		p.print(p.prefix(j) + line + "\n")
	}
}

func (p *progress) prefix(j *job) string {
	return fmt.Sprintf("%-*s", p.width, j.label) + p.style.Dim(" | ")
}

// closeLog ends the log of a finished job, and reports whether its failure needs an excerpt because the log is too long to print.
func (p *progress) closeLog(j *job) (needsExcerpt bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	failed := ci.StepState(j.step.GetState()).Failing()
	p.stream(j, j.log.endStep(!failed)...)
	return failed && !p.streams && j.log.failed.cut
}

// end prints the result of a job. A failed job's log follows, unless it was streamed. The excerpt, if there is one, replaces that log.
func (p *progress) end(j *job, excerpt *pb.LogExcerpt) {
	p.mu.Lock()
	defer p.mu.Unlock()
	j.ended = true
	s := j.step
	state := ci.StepState(s.GetState())
	if state == ci.StepSkipped { // the summary names it
		return
	}
	var text strings.Builder
	text.WriteString(p.prefix(j) + p.style.State(s.GetState()))
	if s.GetStartedAt() != nil {
		text.WriteString(" in " + render.Span(s.GetStartedAt(), s.GetFinishedAt(), time.Now()))
	}
	message := render.OneLine(cmp.Or(s.GetMessage(), s.GetReason()))
	if message != "" && !j.log.mentions(message) {
		text.WriteString(p.style.Dim(" (" + message + ")"))
	}
	text.WriteString("\n")
	if state.Failing() && !p.streams {
		p.writeFailure(&text, j, excerpt)
	}
	p.print(text.String())
}

func (p *progress) writeFailure(w *strings.Builder, j *job, excerpt *pb.LogExcerpt) {
	lines := j.log.failed.lines
	if len(excerpt.GetLines()) > 0 {
		lines = nil
		var plain jobLog
		for _, line := range excerpt.GetLines() {
			lines = append(lines, plain.add(line.GetText())...)
		}
		lines = append(lines, plain.held...)
	}
	for _, line := range lines {
		w.WriteString("    " + line + "\n")
	}
	if j.log.failed.cut && p.offersLogs {
		w.WriteString(p.style.Dim(fmt.Sprintf("    the log is longer: slipway logs %s/%s", runview.ShortID(j.run), j.step.GetId())) + "\n")
	}
}

// print writes whole lines. The caller holds mu.
func (p *progress) print(text string) {
	if p.board == nil {
		_, _ = io.WriteString(p.out, text) // the reader may be gone
		return
	}
	p.board.Show(text, p.liveLines())
}

// redraw updates the live lines.
func (p *progress) redraw() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.print("")
}

// close removes the live lines.
func (p *progress) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.jobs = nil
	p.print("")
}

// liveLines returns a line for each unfinished job. If they do not fit, those that have started come first.
func (p *progress) liveLines() (lines []string) {
	columns, rows := p.board.Size()
	live := slices.DeleteFunc(slices.Clone(p.jobs), func(j *job) bool { return j.ended || j.step.GetState() == string(ci.StepSkipped) })
	hidden := 0
	if len(live) > rows {
		slices.SortStableFunc(live, func(a, b *job) int { return cmp.Compare(len(b.step.GetAttempts()), len(a.step.GetAttempts())) })
		live, hidden = live[:rows-1], len(live)-rows+1
	}
	for _, j := range live {
		state, detail := j.step.GetState(), cmp.Or(j.wait, j.log.last)
		status := state
		if j.step.GetStartedAt() != nil {
			status += " " + time.Since(j.step.GetStartedAt().AsTime()).Truncate(time.Second).String()
		}
		line := p.prefix(j) + p.style.State(state) + strings.TrimPrefix(status, state)
		free := columns - p.width - len(" | ") - len(status) - len("  ")
		if detail != "" && free > len("...") {
			line += "  " + p.style.Dim(render.Clip(render.OneLine(colorCode.ReplaceAllString(detail, "")), free))
		}
		lines = append(lines, line)
	}
	if hidden > 0 {
		lines = append(lines, p.style.Dim(fmt.Sprintf("and %d more", hidden)))
	}
	return lines
}

var colorCode = regexp.MustCompile("\x1b\\[[0-9;]*m")
