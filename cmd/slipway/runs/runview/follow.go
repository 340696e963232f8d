// Package runview looks up runs and steps, and prints their progress and logs.
package runview

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// Mode says what a follower prints.
type Mode int

const (
	States Mode = iota // changes of steps only
	Logs               // and every line of their logs
)

// Options say what a follower tells.
type Options struct {
	Mode       Mode
	Skip       map[string]bool // attempts of which nothing is said, for they were told before
	Timestamps bool            // a line's time stands before it
	Tail       int32           // logs that are there already begin this many lines before their end; 0: at their beginning
	NoReasons  bool            // the caller prints why a step failed
	NoExcerpts bool            // do not repeat the errors of failed steps at the end
	Waits      bool            // print why a step has not started, whatever the reason
	Incomplete func(error)     // told of a log that lacks lines, perhaps by several at once; nil: it says so itself
}

// follower prints a run's life and ends with its exit code.
type follower struct {
	Options
	cl     *slipway.Client
	screen *screen
	mu     sync.Mutex
	seen   map[string]string // step to the last state told
	logs   map[string]bool   // attempts whose log is being followed
	ends   map[string]*ending
	width  int
	style  render.Style
	quiet  bool
	group  *errgroup.Group

	waiting atomic.Bool // a step of the run has not started
}

// Follow prints the run until it is over. Its error carries the run's exit
// code. Ctrl-C detaches and says how to cancel. Standard output belongs to the
// run's document where one was asked for; its life goes to standard error then.
func Follow(ctx context.Context, env *cli.Env, cl *slipway.Client, run *pb.Run, mode Mode) error {
	return FollowWith(ctx, env, cl, run, Options{Mode: mode})
}

// FollowWith is follow that tells what the options say.
func FollowWith(ctx context.Context, env *cli.Env, cl *slipway.Client, run *pb.Run, opt Options) error {
	last, err := Watch(ctx, env, cl, run, opt)
	if ctx.Err() != nil {
		fmt.Fprintf(env.Err, "detached; the run continues. Cancel it with: slipway runs cancel %s\n", run.GetId())
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return ctx.Err() // --timeout
		}
		return &cli.ExitError{Code: cli.ExitInterrupted}
	}
	if err != nil {
		return err
	}
	if last.GetExitCode() != cli.ExitOK {
		defer PrintLink(ctx, env, cl, last)
	}
	if !opt.NoExcerpts {
		last = withDiagnosis(ctx, cl, last)
	}
	printLaterWarnings(env, run, last)
	return finish(env, last)
}

// printLaterWarnings prints the warnings that a run got while it was followed, such as those of uploaded steps.
func printLaterWarnings(env *cli.Env, first, last *pb.Run) {
	for i, w := range last.GetWarnings() {
		if i >= len(first.GetWarnings()) && !env.Quiet {
			fmt.Fprintln(env.Err, env.Style(env.Err).Paint("33", "warning:"), render.OneLine(w.GetFile()+": "+w.GetMessage()))
		}
	}
}

// Watch prints a run's progress until it ends, and returns its last known state.
func Watch(ctx context.Context, env *cli.Env, cl *slipway.Client, run *pb.Run, opt Options) (*pb.Run, error) {
	out := env.Out
	if env.Output != "table" {
		out = env.Err
	}
	f := &follower{
		Options: opt, cl: cl, screen: NewScreen(out, env.Style(out)), quiet: env.Quiet, style: env.Style(out),
		seen: map[string]string{}, logs: map[string]bool{}, ends: map[string]*ending{},
	}
	maps.Copy(f.logs, opt.Skip)
	for _, s := range run.GetSteps() {
		f.width = max(f.width, len(s.GetId()))
		if opt.Skip != nil && ci.StepState(s.GetState()).Terminal() {
			f.seen[s.GetId()] = s.GetState()
		}
	}
	group, gctx := errgroup.WithContext(ctx)
	f.group = group
	last := run
	watching, stop := context.WithCancel(gctx)
	defer stop()
	if opt.Waits && !f.quiet {
		group.Go(func() error {
			f.explainWaits(watching, func(ctx context.Context) (*pb.Run, error) {
				current, _, err := GetRun(ctx, cl, run.GetId())
				return current, err
			})
			return nil
		})
	}
	group.Go(func() error {
		defer stop()
		var err error
		last, err = f.watch(gctx, run)
		return err
	})
	err := group.Wait()
	f.screen.close()
	return last, err
}

// finish prints the last word and turns the run's exit code into an error.
func finish(env *cli.Env, run *pb.Run) error {
	switch {
	case env.Output != "table":
		if err := env.Print(run, run.GetId(), nil); err != nil {
			return err
		}
	case !env.Quiet:
		PrintExcerpts(env.Out, env.Style(env.Out), run)
		if command := ShellCommand(run); command != "" {
			fmt.Fprintln(env.Out, "debug: "+command)
		}
		if command := CleanRetryCommand(run); command != "" {
			fmt.Fprintln(env.Out, "build clean: "+command)
		}
		text := fmt.Sprintf("run %s %s", run.GetId(), env.Style(env.Out).State(run.GetState()))
		if run.GetReason() != "" {
			text += " (" + run.GetReason() + ")"
		}
		if run.GetStartedAt() != nil { // else nothing ran
			text += " in " + Took(run, time.Now())
		}
		if run.GetSavedSeconds() > 0 {
			text += "; reused results saved " + Saved(run)
		}
		fmt.Fprintln(env.Out, text)
		for _, h := range Hints(run.GetSteps()) {
			fmt.Fprintln(env.Out, "hint: "+h)
		}
	}
	if code := int(run.GetExitCode()); code != cli.ExitOK {
		return &cli.ExitError{Code: code}
	}
	return nil
}

// Saved returns the time that a run's reused results took when they ran.
func Saved(run *pb.Run) string {
	return render.Duration(time.Duration(run.GetSavedSeconds() * float64(time.Second)))
}

// watch follows the run's state until it is final.
func (f *follower) watch(ctx context.Context, run *pb.Run) (*pb.Run, error) {
	f.show(ctx, run)
	f.Tail = 0 // later logs are new
	if run.GetFinal() {
		return run, nil
	}
	ctx = slipway.Patiently(ctx, f.away)
	if f.quiet && f.Mode == States && !f.screen.live {
		return f.cl.Await(ctx, run.GetId())
	}
	last, err := f.cl.Watch(ctx, run.GetId(), func(run *pb.Run) error {
		f.show(ctx, run)
		return nil
	})
	if last == nil {
		last = run
	}
	return last, err
}

func (f *follower) away(err error) {
	f.screen.line(f.style.Dim(fmt.Sprintf("the server is unavailable (%v); waiting for it", err)))
}

// show tells what changed and starts followers of new logs.
func (f *follower) show(ctx context.Context, run *pb.Run) {
	f.waiting.Store(slices.ContainsFunc(run.GetSteps(), isWaiting))
	var live []string
	for _, s := range run.GetSteps() {
		for _, a := range s.GetAttempts() {
			f.followLog(ctx, run, s, a)
		}
		state := s.GetState()
		if !quietState(state) && !f.printing(ctx, s) {
			f.tell(s.GetId(), state, stepNote(s))
		}
		if state == "running" || state == "preparing" || state == "queued" || state == "assigned" {
			live = append(live, s.GetId()+" "+state)
		}
		f.stuck(s)
	}
	f.screen.sticky(fmt.Sprintf("%s  %d/%d done  %s", run.GetState(), doneSteps(run), len(run.GetSteps()), strings.Join(live, ", ")))
}

// ending is the log of a step's last attempt.
type ending struct {
	printed chan struct{} // closed when all of it is on the screen
	awaited string        // by which last state of the step
}

// lastWords is how long the last state of a step waits for the end of its log, which may
// travel slower; a bucket that is away keeps that for long.
const lastWords = 2 * time.Second

// printing tells whether a step is over and its log is not yet: its last state is then told
// behind the log.
func (f *follower) printing(ctx context.Context, s *pb.Step) bool {
	e, state, note := f.ends[s.GetId()], s.GetState(), stepNote(s)
	if e == nil || !ci.StepState(state).Terminal() {
		return false
	}
	if e.awaited != state {
		e.awaited = state
		f.group.Go(func() error {
			timer := time.NewTimer(lastWords)
			defer timer.Stop()
			select {
			case <-e.printed:
			case <-timer.C:
			case <-ctx.Done():
				return nil
			}
			f.tell(s.GetId(), state, note)
			return nil
		})
	}
	return true
}

// tell prints a state of a step, once.
func (f *follower) tell(step, state, note string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.seen[step] == state {
		return
	}
	f.seen[step] = state
	if f.NoReasons {
		note = ""
	}
	if !f.quiet {
		f.screen.line(f.prefix(step) + f.style.State(state) + f.style.Dim(note))
	}
}

// speaks notes that a step has printed something: its state may travel slower
// than its log, but people shall see it first.
func (f *follower) speaks(step string, number int32) {
	key := fmt.Sprintf("speaks/%s#%d", step, number) // no id holds a slash
	f.mu.Lock()
	heard, last := f.seen[key] != "", f.seen[step]
	f.seen[key] = "heard"
	f.mu.Unlock()
	if !heard && !ci.StepState(last).Terminal() {
		f.tell(step, string(ci.StepRunning), "")
	}
}

// stuck says once that a step waits for an agent that the fleet does not have:
// who follows would wait in silence until a timeout.
func (f *follower) stuck(s *pb.Step) {
	w, key := s.GetWaitReason(), "waits/"+s.GetId() // no id holds a slash
	f.mu.Lock()
	defer f.mu.Unlock()
	lasts := slices.Contains([]ci.WaitCode{ci.WaitNoAgent, ci.WaitHostStarting, ci.WaitScalingFailed}, ci.WaitCode(w.GetCode()))
	if !lasts || f.seen[key] == w.GetMessage() || f.quiet || f.Waits {
		return
	}
	f.seen[key] = w.GetMessage()
	f.screen.line(f.prefix(s.GetId()) + f.style.Dim("waits: "+render.OneLine(w.GetMessage())))
}

// quietState leaves out the states that last a moment.
func quietState(state string) bool {
	switch state {
	case "pending", "queued", "assigned", "preparing", "reporting":
		return true
	}
	return false
}

func doneSteps(run *pb.Run) int {
	n := 0
	for _, s := range run.GetSteps() {
		if ci.StepState(s.GetState()).Terminal() {
			n++
		}
	}
	return n
}

func stepNote(s *pb.Step) string {
	var notes []string
	if s.GetReason() != "" {
		notes = append(notes, s.GetReason())
	}
	if s.GetMessage() != "" {
		notes = append(notes, render.OneLine(s.GetMessage()))
	}
	if len(notes) == 0 {
		return ""
	}
	return " (" + strings.Join(notes, ": ") + ")"
}

func (f *follower) prefix(step string) string {
	colour := stepColours[int(hash(step))%len(stepColours)]
	return f.style.Paint(colour, fmt.Sprintf("%-*s", f.width, step)) + f.style.Dim(" | ")
}

// hash is FNV-1a, so that a step keeps its colour.
func hash(s string) uint32 {
	h := uint32(2166136261)
	for i := range len(s) {
		h = (h ^ uint32(s[i])) * 16777619
	}
	return h
}

// HasLog reports whether the attempt may have a log.
func HasLog(a *pb.Attempt) bool { return a.GetLogPath() != "" && a.GetState() != "assigned" }

// LogWasDeleted reports whether a read has failed because an uploaded log is no longer in the bucket.
func LogWasDeleted(a *pb.Attempt, err error) bool {
	return ci.KindOf(err) == ci.NotFound && a.GetLog().GetChunks() > 0
}

func (f *follower) followLog(ctx context.Context, run *pb.Run, s *pb.Step, a *pb.Attempt) {
	// The log of a reused result would read as if the step ran now.
	if f.Mode != Logs || f.logs[a.GetId()] || !HasLog(a) || a.GetReused() != nil {
		return
	}
	f.logs[a.GetId()] = true
	printed := make(chan struct{})
	previous := f.ends[s.GetId()]
	f.ends[s.GetId()] = &ending{printed: printed}
	prefix := f.prefix(s.GetId())
	ref := Ref{Run: run.GetId(), Step: s.GetId(), Attempt: a.GetNumber()}
	opt := LogOptions{Follow: true, Tail: f.Tail, Unavailable: f.away}
	f.group.Go(func() error {
		defer close(printed)
		if previous != nil {
			f.beginRetry(ctx, previous, ref, ci.StepState(s.GetState()).Terminal())
		}
		lines := LineWriter{Stamp: f.Timestamps, Emit: func(text string) { f.screen.line(prefix + text) }}
		opt.Page = func() error {
			text := lines.Begun()
			if text != "" {
				text = ref.Step + " | " + text
			}
			f.screen.Beginning(a.GetId(), text)
			return nil
		}
		err := ReadLog(ctx, f.cl, ref, opt, func(r *pb.LogRecord) error {
			if r.GetStream() != logpath.System.String() {
				f.speaks(ref.Step, ref.Attempt)
			}
			return lines.Record(r)
		})
		lines.Flush()
		f.screen.Beginning(a.GetId(), "")
		if LogWasDeleted(a, err) {
			f.screen.line(prefix + f.style.Dim("warning: "+err.Error()))
		}
		kind := ci.KindOf(err)
		if kind == ci.Unavailable && f.Incomplete != nil {
			f.Incomplete(fmt.Errorf("step %s: %w", ref.Step, err))
		}
		if kind == ci.NotFound || kind == ci.Unavailable {
			return nil // an attempt that ended before it had a log, or lines that are missing, as it says there
		}
		return err
	})
}

// beginRetry waits for the previous attempt's log, and announces the next. A running step waits only briefly,
// because the end of a lost attempt's log may be slow to arrive.
func (f *follower) beginRetry(ctx context.Context, previous *ending, next Ref, finished bool) {
	var timeout <-chan time.Time
	if !finished {
		timeout = time.After(lastWords)
	}
	select {
	case <-previous.printed:
	case <-timeout:
	case <-ctx.Done():
		return
	}
	if !f.quiet {
		f.screen.line(f.prefix(next.Step) + f.style.Dim(fmt.Sprintf("attempt %d", next.Attempt)))
	}
}

// FinishedAttempts are the attempts whose logs `slipway logs` shows: a watcher looks
// at what happens from now on.
func FinishedAttempts(run *pb.Run) map[string]bool {
	over := map[string]bool{}
	for _, s := range run.GetSteps() {
		for _, a := range s.GetAttempts() {
			if ci.StepState(s.GetState()).Terminal() || a.GetGeneration() < s.GetGeneration() {
				over[a.GetId()] = true
			}
		}
	}
	return over
}

// stepColours tell the steps' prefixes apart in a followed log.
var stepColours = []string{"36", "35", "34", "33", "32", "96", "95", "94"}
