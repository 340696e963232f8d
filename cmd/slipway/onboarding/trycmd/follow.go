package trycmd

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

const (
	redrawInterval = 200 * time.Millisecond
	// waitInterval is how long a job waits before its reason is shown, and how often that reason is read again.
	waitInterval = 3 * time.Second
	// logTimeout is how long the result of a job waits for the end of its log.
	logTimeout = 10 * time.Second
)

// follower passes the states and logs of one run to a progress.
type follower struct {
	cl       *slipway.Client
	progress *progress
	// label names a step.
	label func(step string) string
	// run has the last known state.
	run *pb.Run

	tasks *errgroup.Group
	mu    sync.Mutex
	steps map[string]*followedStep
}

type followedStep struct {
	*job
	waiting bool
	ending  bool
	// attempt is the last one whose log is read, and logEnded is closed once all of that has arrived.
	attempt  int32
	logEnded chan struct{}
}

// followAll shows some runs together, until all have finished.
func followAll(ctx context.Context, p *progress, followers []*follower) error {
	defer p.close()
	for _, f := range followers { // all labels are known before the first line is aligned
		f.progress, f.steps = p, map[string]*followedStep{}
		for _, s := range f.run.GetSteps() {
			f.stepOf(s)
		}
	}
	drawing, stop := context.WithCancel(ctx)
	var background sync.WaitGroup
	defer background.Wait()
	defer stop()
	background.Go(func() {
		for p.board != nil && retry.Pause(drawing, redrawInterval) {
			p.redraw()
		}
	})
	runs, ctx := errgroup.WithContext(ctx)
	for _, f := range followers {
		runs.Go(func() error { return f.follow(ctx) })
	}
	return runs.Wait()
}

func (f *follower) stepOf(s *pb.Step) *followedStep {
	if f.steps[s.GetId()] == nil {
		f.steps[s.GetId()] = &followedStep{job: f.progress.add(f.label(s.GetId()), f.run.GetId(), s)}
	}
	return f.steps[s.GetId()]
}

func (f *follower) follow(ctx context.Context) error {
	f.tasks, ctx = errgroup.WithContext(ctx)
	id := f.run.GetId()
	// A log that outlasts the last result is not needed.
	reading, stopReading := context.WithCancel(ctx)
	var readers sync.WaitGroup
	defer readers.Wait()
	defer stopReading()
	readers.Go(func() { f.explainWaits(reading, id) })
	f.tasks.Go(func() error {
		last, err := f.cl.Watch(slipway.Patiently(ctx, f.unavailable), id, func(run *pb.Run) error {
			f.show(reading, run, &readers)
			return nil
		})
		if err == nil {
			f.show(reading, last, &readers)
		}
		return err
	})
	return f.tasks.Wait()
}

func (f *follower) unavailable(err error) {
	f.progress.note(fmt.Sprintf("the server is unavailable (%v); waiting for it", err))
}

func (f *follower) show(ctx context.Context, run *pb.Run, readers *sync.WaitGroup) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.run = run
	for _, s := range run.GetSteps() {
		step := f.stepOf(s)
		state := ci.StepState(s.GetState())
		step.waiting = state == ci.StepQueued
		f.progress.update(step.job, s)
		for _, a := range s.GetAttempts() {
			// The log of a reused result would read as if the step ran now.
			if a.GetNumber() > step.attempt && runview.HasLog(a) && a.GetReused() == nil {
				ended := make(chan struct{})
				step.attempt, step.logEnded = a.GetNumber(), ended
				log := f.progress.beginAttempt(step.job, a.GetNumber())
				readers.Go(func() {
					defer close(ended)
					f.readLog(ctx, step.job, log, runview.Ref{Run: run.GetId(), Step: s.GetId(), Attempt: a.GetNumber()})
				})
			}
		}
		if state.Terminal() && !step.ending {
			step.ending = true
			logEnded := step.logEnded
			f.tasks.Go(func() error {
				f.end(ctx, step.job, s, logEnded)
				return nil
			})
		}
	}
}

func (f *follower) readLog(ctx context.Context, j *job, log *jobLog, ref runview.Ref) {
	lines := runview.LineWriter{Emit: func(text string) { f.progress.line(j, log, text) }}
	err := runview.ReadLog(ctx, f.cl, ref, runview.LogOptions{Follow: true, Unavailable: f.unavailable}, func(r *pb.LogRecord) error {
		// The agent's last line repeats the job's result.
		if r.GetStream() == logpath.System.String() && bytes.HasPrefix(r.GetData(), []byte(ci.StepFailed+": ")) {
			return nil
		}
		return lines.Record(r)
	})
	lines.Flush()
	if err != nil && ctx.Err() == nil && ci.KindOf(err) != ci.NotFound { // an attempt can end before it has a log
		f.progress.line(j, log, fmt.Sprintf("cannot read the rest of the log: %v", err))
	}
}

// end prints the result of a step after its log, if that is printed.
func (f *follower) end(ctx context.Context, j *job, s *pb.Step, logEnded chan struct{}) {
	if logEnded != nil && (f.progress.streams || ci.StepState(s.GetState()).Failing()) {
		var timeout <-chan time.Time
		if !f.progress.streams || s.GetState() == string(ci.StepLost) {
			timeout = time.After(logTimeout)
		}
		select {
		case <-logEnded:
		case <-timeout:
		case <-ctx.Done():
			return
		}
	}
	var excerpt *pb.LogExcerpt
	if f.progress.closeLog(j) {
		logs := slipway.Service(f.cl, slipwayv1connect.NewLogServiceClient)
		res, _ := logs.SearchLog(ctx, &pb.SearchLogRequest{Run: j.run, Step: s.GetId(), Excerpt: true}) // the end of the log serves instead
		excerpt = res.GetExcerpt()
	}
	f.progress.end(j, excerpt)
}

// explainWaits shows why steps have not started, until ctx ends. It polls, because a reason changes without a change of the run.
func (f *follower) explainWaits(ctx context.Context, id string) {
	for retry.Pause(ctx, waitInterval) {
		f.mu.Lock()
		waiting := slices.ContainsFunc(f.run.GetSteps(), func(s *pb.Step) bool { return f.steps[s.GetId()].waiting })
		f.mu.Unlock()
		if !waiting {
			continue
		}
		run, _, _ := runview.GetRun(ctx, f.cl, id) // the watch reports errors
		f.mu.Lock()
		for _, s := range run.GetSteps() {
			step, reason := f.steps[s.GetId()], s.GetWaitReason()
			if step != nil && step.waiting && reason.GetCode() != string(ci.WaitBackoff) {
				f.progress.waits(step.job, render.OneLine(reason.GetMessage())+runview.Because("", reason.GetDetail()))
			}
		}
		f.mu.Unlock()
	}
}
