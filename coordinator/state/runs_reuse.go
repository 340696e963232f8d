package state

import (
	"cmp"
	"maps"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

func init() {
	addOp[StartLookup](5)
	addOp[EndLookup](5)
	addOp[SaveResult](5)
}

// StartLookup makes a step with SkipIfPassed wait for the lookup of an earlier result. Only the engine proposes it.
type StartLookup struct {
	Run        ci.RunID
	Step       string
	Generation int
}

// Name returns "step.lookup".
func (*StartLookup) Name() string { return "step.lookup" }

func (o *StartLookup) apply(x *tx) error {
	r, i, err := x.step(o.Run, o.Step)
	if err != nil {
		return err
	}
	s := r.Steps[i]
	switch {
	case !r.Workflow.Steps[i].SkipIfPassed || s.Generation != o.Generation || s.State != ci.StepPending:
		return ci.Errorf(ci.Conflict, "cannot look up a result for generation %d of step %s of run %s: it is %s", o.Generation, s.ID, r.ID, s.State)
	case s.Reuse != nil:
		return nil
	}
	e := x.edit(r)
	e.step(i).Reuse = &ci.Reuse{}
	e.save()
	return nil
}

// EndLookup ends the lookup of one step, or of all shards of one, with a miss or with a result for each.
type EndLookup struct {
	Run ci.RunID
	// Generations is the run's Generations when the lookup began. A retry since then may have changed the inputs.
	Generations int
	Steps       []string
	Miss        string
	Results     []ReusedResult
}

// ReusedResult is what a step takes over from an attempt that passed.
type ReusedResult struct {
	Attempt     ci.AttemptID // of the new attempt
	From        ci.ReusedAttempt
	ImageDigest string
	Outputs     map[string]string
	Log         ci.LogManifest
	Artifacts   []ci.Artifact
	// Split is the plan that the shards ran with, so that the retry of one repeats its share.
	Split *ci.TestSplit `json:",omitempty"`
	// MissingSecrets and SecretVersions are those of the attempt.
	MissingSecrets []string `json:",omitempty"`
	SecretVersions string   `json:",omitempty"`
	// TookShare is that of the attempt.
	TookShare bool `json:",omitempty"`
}

// Generations returns a number that grows whenever a step of the run is opened again or added.
func Generations(r *ci.Run) (sum int) {
	for _, s := range r.Steps {
		sum += s.Generation
	}
	return sum
}

// Name returns "step.reuse".
func (*EndLookup) Name() string { return "step.reuse" }

func (o *EndLookup) apply(x *tx) error {
	r, err := x.run(o.Run)
	if err != nil {
		return err
	}
	places, err := o.check(r)
	if err != nil {
		return err
	}
	e := x.edit(r)
	for k, i := range places {
		e.step(i).Reuse = &ci.Reuse{Decided: true, Miss: o.Miss}
		if o.Miss != "" {
			continue
		}
		result := &o.Results[k]
		report := &ReportAttempt{Outcome: ci.AttemptSucceeded, Outputs: result.Outputs, Artifacts: result.Artifacts}
		report = report.withinLimits(e.run, nil)
		if report.Outcome != ci.AttemptSucceeded {
			return ci.Errorf(ci.Exhausted, "%s", report.Message)
		}
		e.reuse(i, result, x.t.meta.Fence+uint64(k)+1)
	}
	x.t.meta.Fence += uint64(len(o.Results))
	e.save()
	for k := range o.Results {
		entry := ci.AuditEntry{Tenant: r.Tenant, Run: r.ID, Step: o.Steps[k], SHA: r.Source.SHA, After: "run " + string(o.Results[k].From.Run)}
		x.record(entry, r.Trust == ci.TrustProtected) // only those can lead to production
	}
	return nil
}

// check returns the indexes of the steps, if all of them still wait for this lookup.
func (o *EndLookup) check(r *ci.Run) (places []int, _ error) {
	hit := o.Miss == ""
	wanted := 0
	if hit {
		wanted = len(o.Steps)
	}
	if len(o.Results) != wanted {
		return nil, ci.Errorf(ci.Invalid, "a lookup ends with a miss, or with one result for each step")
	}
	if o.Generations != Generations(r) || r.Cancel != nil {
		return nil, ci.Errorf(ci.Conflict, "run %s has changed since the lookup began", r.ID)
	}
	for k, id := range o.Steps {
		i := stepIndex(r, id)
		if i < 0 || !r.Steps[i].AwaitsLookup() || slices.Contains(places, i) {
			return nil, ci.Errorf(ci.Conflict, "step %s of run %s does not wait for a lookup", id, r.ID)
		}
		places = append(places, i)
		if !hit {
			continue
		}
		why := r.MustExecute(r.Steps[i])
		if why != "" {
			return nil, ci.Errorf(ci.Invalid, "%s", why)
		}
		err := checkID("attempt", string(o.Results[k].Attempt))
		if err != nil {
			return nil, err
		}
	}
	return places, nil
}

// reuse gives a step an attempt that has succeeded without an agent. The engine then ends the step.
func (e *edit) reuse(i int, result *ReusedResult, fence uint64) {
	s, now := e.step(i), e.x.stamp
	s.Attempts = append(s.Attempts, &ci.Attempt{
		ID: result.Attempt, Number: len(s.Attempts) + 1, Generation: s.Generation, Fence: fence, Trust: e.run.Trust,
		State: ci.AttemptSucceeded, Outcome: ci.AttemptSucceeded, Reused: new(result.From),
		Message:     "reused the result of run " + cmp.Or(result.From.RunName, string(result.From.Run)),
		ImageDigest: result.ImageDigest, Log: result.Log, TookShare: result.TookShare, MissingSecrets: result.MissingSecrets,
		Outputs: maps.Clone(result.Outputs), Artifacts: slices.Clone(result.Artifacts), SecretVersions: result.SecretVersions,
		QueuedSince: now.Cluster, QueuedAt: now.Wall, StartedAt: now.Wall, FinishedAt: now.Wall,
	})
	s.Split = result.Split
	syncStepState(s)
	e.begin()
}

// SaveResult records that the leader has put the result of a step into the index, or why it has not.
type SaveResult struct {
	Run        ci.RunID
	Step       string
	Generation int
	NotSaved   string
}

// Name returns "step.saved".
func (*SaveResult) Name() string { return "step.saved" }

func (o *SaveResult) apply(x *tx) error {
	r, i, err := x.step(o.Run, o.Step)
	if err != nil {
		return err
	}
	s := r.Steps[i]
	if s.Generation != o.Generation || !s.AwaitsSave() {
		return ci.Errorf(ci.Conflict, "generation %d of step %s of run %s has no result to save", o.Generation, s.ID, r.ID)
	}
	e := x.edit(r)
	e.step(i).Reuse = &ci.Reuse{Decided: true, Miss: s.Reuse.Miss, Saved: true, NotSaved: o.NotSaved}
	e.save()
	return nil
}

// reuseKeys emits run and step for each step that awaits a lookup or a save, except steps that are the same in the other run.
func reuseKeys(r, other *ci.Run, emit func(string)) {
	for i, s := range r.Steps {
		if other != nil && i < len(other.Steps) && other.Steps[i] == s {
			continue
		}
		if s.AwaitsLookup() || s.AwaitsSave() {
			emit(join(string(r.ID), s.ID))
		}
	}
}

// ReusingRuns returns the runs with a step that awaits a lookup or a save, oldest first.
func ReusingRuns(v *View) []ci.RunID { return runsIn(v.t.runs.indexes[runsReusing], 0) }
