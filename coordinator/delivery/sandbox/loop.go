package sandbox

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// sweepEvery is how often all services are checked for orphans. It also bounds the wait
// for an expiry, because timers stop while a host is suspended.
const sweepEvery = time.Minute

// job names a unit of work: the sandboxes of a link, or a service that may be an orphan.
// Jobs run concurrently, so a slow forge delays only its own sandboxes.
type job struct {
	link   ci.RepoID
	orphan service.Key
}

// String names the job in the log.
func (j job) String() string {
	if j.link != "" {
		return "link " + string(j.link)
	}
	return j.orphan.String()
}

// term is what the loop knows during one term of leadership.
type term struct {
	*Leader
	queue *reconcile.Queue[job]
}

// Run works until ctx ends. It runs on the leader.
func (l *Leader) Run(ctx context.Context, loops *reconcile.Monitor) error {
	w := l.Store.Watch()
	defer w.Close()
	t := &term{Leader: l}
	t.queue = reconcile.New(reconcile.Config[job]{
		Name: "sandboxes", Warning: "cannot update a sandbox yet", Log: l.Log,
		Workers: reconcile.ManyWorkers, MinBackoff: 250 * time.Millisecond, MaxBackoff: 15 * time.Second,
		Changed: w.C(), Enqueue: func() { t.enqueue(w.Changed()) },
		SweepEvery: sweepEvery, Sweep: func() { t.enqueue(state.Changes{All: true}) },
		Reconcile: l.reconcile,
	})
	return t.queue.Run(ctx, loops)
}

// enqueue adds the jobs that a change concerns.
func (t *term) enqueue(c state.Changes) {
	v := t.Store.View()
	if c.All || slices.Contains(c.Tables, state.SandboxesTable) || slices.Contains(c.Tables, state.ReposTable) {
		for _, r := range v.Repos() {
			switch sandboxes := v.SandboxesOf(r.ID); {
			case slices.ContainsFunc(sandboxes, func(s *state.Sandbox) bool { return len(s.Builds) > 0 }):
				t.queue.AddNow(job{link: r.ID})
			case len(sandboxes) > 0:
				t.queue.Add(job{link: r.ID})
			}
		}
	}
	if c.All {
		for _, s := range v.Services() {
			c.Services = append(c.Services, s.Key)
		}
	}
	for _, k := range c.Services {
		if orphaned(v, k) {
			t.queue.Add(job{orphan: k})
		}
	}
}

// orphaned reports whether k is a sandbox service that no pull request owns. A promotion
// creates one if its pull request closes while it is being requested.
func orphaned(v *state.View, k service.Key) bool {
	s := v.Service(k)
	return s != nil && k.Sandbox != "" && k.Resource() == "" && !s.Removing && v.SandboxAt(k) == nil
}

func (l *Leader) reconcile(ctx context.Context, j job) (reconcile.Result, error) {
	switch v := l.Store.View(); {
	case j.link != "" && v.Repo(j.link) != nil:
		return l.maintain(ctx, j.link)
	case j.link == "" && orphaned(v, j.orphan):
		return reconcile.Done, l.propose(ctx, &state.RemoveService{Key: j.orphan, Reason: "no open pull request owns the sandbox"})
	}
	return reconcile.Done, nil
}

// maintain handles one build of each pull request of a link, and its expired sandboxes.
func (l *Leader) maintain(ctx context.Context, link ci.RepoID) (reconcile.Result, error) {
	var errs []error
	next := time.Now().Add(sweepEvery)
	sandboxes := l.Store.View().SandboxesOf(link)
	if len(sandboxes) == 0 {
		return reconcile.Done, nil
	}
	for _, listed := range sandboxes {
		var err error
		v := l.Store.View()
		switch s := v.Sandbox(link, listed.PullRequest); {
		case s == nil:
		case len(s.Builds) > 0:
			if err = l.build(ctx, s, s.Builds[0]); err == nil {
				next = time.Now()
			}
		case !s.Live():
		case timeLeft(v, s) <= 0:
			err = l.propose(ctx, &state.RemoveSandbox{Repo: s.Repo, PullRequest: s.PullRequest, Reason: "it expired"})
		case timeLeft(v, s) < time.Until(next):
			next = time.Now().Add(timeLeft(v, s))
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("pull request %d: %w", listed.PullRequest, err))
		}
	}
	return reconcile.After(time.Until(next)), errors.Join(errs...)
}

// timeLeft returns how long a sandbox stays.
func timeLeft(v *state.View, s *state.Sandbox) time.Duration {
	return s.ExpiresAt.Sub(v.Clock().Settled(time.Now()))
}
