package actionsrunner

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"
)

// maxBackground is GitHub's limit of concurrent background steps. Further ones wait.
const maxBackground = 10

var errStepCanceled = errors.New("a later step canceled this one")

// backgroundStep is a step that runs on a copy of the job. The job sees its results once a step has waited for it.
type backgroundStep struct {
	step    *step
	copy    *job
	cancel  context.CancelCauseFunc
	running errgroup.Group
	joined  bool
}

// changes is what a background step has written to GITHUB_ENV and GITHUB_PATH.
type changes struct {
	env   map[string]string
	paths []string
}

// ungroup puts the steps of each parallel group, which are background steps, before the group. The group then only waits for them.
func ungroup(steps []*step) (flat []*step) {
	for _, s := range steps {
		if s != nil {
			flat = append(flat, s.Parallel...)
		}
		flat = append(flat, s)
	}
	return flat
}

// controls reports whether the step waits for background steps or cancels one. Such a step always runs.
func (s *step) controls() bool {
	return s.WaitAll || s.Cancel != "" || len(s.Wait) > 0 || len(s.Parallel) > 0
}

func (s *step) controlTitle() string {
	switch {
	case s.Cancel != "":
		return "Cancel " + s.Cancel
	case s.WaitAll:
		return "Wait for all background steps"
	case len(s.Wait) > 0:
		return "Wait for " + strings.Join(s.Wait, ", ")
	}
	return "Wait for the parallel steps"
}

func (s *step) targets(b *backgroundStep) bool {
	names := func(id string) bool { return id != "" && strings.EqualFold(id, string(b.step.ID)) }
	return (s.WaitAll && !b.joined) || names(s.Cancel) || slices.ContainsFunc(s.Wait, names) || slices.Contains(s.Parallel, b.step)
}

// fork returns a copy of the job whose changes the job does not see.
func (j *job) fork() *job {
	c := *j
	c.log = j.log.forBackground()
	c.env = maps.Clone(j.env)
	c.paths = slices.Clone(j.paths)
	c.images = maps.Clone(j.images)
	c.changes = &changes{env: map[string]string{}}
	c.root = frame{inputs: j.root.inputs, failure: j.root.failure}
	for id, result := range j.root.results.All {
		c.root.results.Set(id, result)
	}
	return &c
}

// startBackground returns when the step's condition has been evaluated, so that steps get the free slots in their order.
func (j *job) startBackground(ctx context.Context, s *step) {
	ctx, cancel := context.WithCancelCause(ctx)
	b := &backgroundStep{step: s, copy: j.fork(), cancel: cancel}
	j.background = append(j.background, b)
	x := b.copy.newExecution(&b.copy.root, s, stageMain)
	queued := make(chan struct{})
	x.queued = sync.OnceFunc(func() { close(queued) })
	j.log.begin("Start in the background: "+x.title(ctx), false)
	b.running.Go(func() error {
		defer cancel(nil)
		defer x.queued()
		defer b.copy.log.end()
		err := x.run(ctx)
		if errors.Is(err, errStepCanceled) {
			return nil
		}
		return err
	})
	<-queued
}

// takeSlot waits until fewer than maxBackground steps run.
func (x *execution) takeSlot(ctx context.Context) (release func(), err error) {
	slots := x.job.slots
	release = func() { <-slots }
	select {
	case slots <- struct{}{}:
		x.queued()
		return release, nil
	default:
	}
	x.job.log.say("Waiting, because %d background steps are running", maxBackground)
	x.queued()
	select {
	case slots <- struct{}{}:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	if x.job.stop.Err() != nil && !x.outlivesCancel(ctx) {
		release()
		return nil, errCanceled
	}
	return release, nil
}

// control executes a step that waits or cancels. A wait fails with the first of its steps that has failed.
func (j *job) control(s *step) (failure error) {
	for _, b := range j.background {
		if !s.targets(b) {
			continue
		}
		if s.Cancel != "" {
			b.cancel(errStepCanceled)
		}
		err := j.join(b)
		if err != nil && s.Cancel == "" {
			j.log.say("Error: %v", err)
			failure = cmp.Or(failure, err)
		}
	}
	return failure
}

// join waits for a background step, gives the job its changes once, and returns its failure.
func (j *job) join(b *backgroundStep) error {
	err := b.running.Wait()
	if b.joined {
		return err
	}
	b.joined = true
	maps.Copy(j.env, b.copy.changes.env)
	maps.Copy(j.images, b.copy.images)
	for _, dir := range b.copy.changes.paths {
		j.addPath(dir)
	}
	if result, ok := b.copy.root.results.Get(string(b.step.ID)); ok {
		j.root.results.Set(string(b.step.ID), result)
	}
	if len(b.copy.root.started) > 0 && !slices.Contains(j.root.started, b.step) {
		j.root.started = append(j.root.started, b.step)
	}
	return err
}

// finishBackground waits for the remaining background steps before the post steps. As on GitHub, a step that has
// failed fails the job even if it was canceled afterwards, or its wait has continue-on-error.
func (j *job) finishBackground(ctx context.Context) {
	all := &step{WaitAll: true}
	if slices.ContainsFunc(j.background, all.targets) {
		err := j.newExecution(&j.root, all, stageMain).run(ctx)
		j.root.failure = cmp.Or(j.root.failure, err)
	}
	for _, b := range j.background {
		j.root.failure = cmp.Or(j.root.failure, j.join(b))
	}
}
