package forgerunners

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/actions/runnerplan"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/ci"
)

// observation is what one pass has found for a label. It does not change once it is published.
type observation struct {
	// waiting and unservable are sorted oldest first, and so are runners.
	waiting, unservable []forge.Job
	runners             []runnerplan.Runner
	demand              runnerplan.Demand
	history             labelHistory
	problem             error
}

func (s *Service) publish(forgeName string, observed map[ci.LabelKey]*observation) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.observed[forgeName] = observed
}

func (s *Service) forgetObservations() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.observed)
}

// Status describes the jobs of a label.
type Status struct {
	Waiting, Running int
	// Known is false until the leader has listed all of the label's jobs.
	Known bool
	// Waits explains all waiting jobs.
	Waits []Wait
	// Problem says what fails at the forge, or is empty.
	Problem string
}

// Wait is a reason why jobs wait.
type Wait struct {
	Reason string
	Jobs   int
	// Oldest is the first of these jobs. Run is a runner whose page has the details, or empty.
	Oldest ci.ForgeJob
	Run    ci.RunID
}

// Status returns what the leader has last observed of a label.
func (s *Service) Status(key ci.LabelKey) Status {
	s.mu.Lock()
	o := cmp.Or(s.observed[key.Forge][key], &observation{})
	s.mu.Unlock()
	status := Status{Waiting: len(o.waiting) + len(o.unservable), Known: o.demand.Known}
	if o.problem != nil {
		status.Problem = o.problem.Error()
	}
	if errors.Is(o.problem, forge.ErrDenied) {
		status.Problem += "; restore Slipway's access, or replace its credential with `slipway forge add`"
	}
	var free []runnerplan.Runner
	for _, r := range o.runners {
		if r.Phase == runnerplan.Busy {
			status.Running++
		}
		if r.Phase.Free() {
			free = append(free, r)
		}
	}
	for i, j := range o.waiting {
		reason, run := o.whyNoRunner()
		if i < len(free) && o.history.failures == 0 {
			reason, run = s.whyNotTaken(free[i]), free[i].Run
		}
		status.addWait(reason, j, run)
	}
	for _, j := range o.unservable {
		status.addWait(whyUnservable(j, key.Label), j, "")
	}
	return status
}

func whyUnservable(j forge.Job, label string) string {
	if len(j.Labels) == 0 {
		return "Gitea names no label for the call of a reusable workflow; to run it on the fleet, add the called jobs' `runs-on` beside `uses`"
	}
	return fmt.Sprintf("runs-on asks for %q, and the runners have only the label %s; write `runs-on: %[2]s`", ci.Cut(strings.Join(j.Labels, ", "), 200), label)
}

func (s *Status) addWait(reason string, j forge.Job, run ci.RunID) {
	i := slices.IndexFunc(s.Waits, func(w Wait) bool { return w.Reason == reason })
	if i < 0 {
		i = len(s.Waits)
		s.Waits = append(s.Waits, Wait{Reason: reason, Oldest: j.ForgeJob, Run: run})
	}
	s.Waits[i].Jobs++
}

// whyNotTaken explains a job that a free runner stands for.
func (s *Service) whyNotTaken(r runnerplan.Runner) string {
	run := s.cfg.Store.View().Run(r.Run)
	if hasEnded(run) {
		return "a runner has ended, and the forge is being asked about its job"
	}
	wait, waits := s.cfg.Why(r.Run, run.Steps[0].ID)
	switch {
	case waits && run.Steps[0].State == ci.StepQueued:
		return "the runner waits for a host: " + wait.Message
	case r.Phase == runnerplan.Listening:
		return "the runner is asking the forge for a job"
	}
	return "the runner is starting"
}

// whyNoRunner explains a job beyond the free runners, and each job while runners fail.
func (o *observation) whyNoRunner() (reason string, _ ci.RunID) {
	h := o.history
	switch {
	case h.failures > 0:
		next := "one runner at a time tries again"
		if pause := o.demand.Pause(); pause > 0 {
			next = "the next one starts in " + pause.Round(time.Second).String()
		}
		return fmt.Sprintf("the last runner took no job: %s; %s", h.failure, next), h.failed
	case len(o.runners) >= o.demand.Max:
		return fmt.Sprintf("the label has reached its maximum of %d; raise it with --max", o.demand.Max), ""
	case h.refusal != nil:
		return "cannot create a runner: " + h.refusal.Error(), ""
	}
	return "the runner is starting", ""
}
