package state

import (
	"cmp"

	"github.com/slipway-ci/slipway/shared/ci"
)

func init() {
	addOp[RegisterRunner](10)
	addOp[SetRunnerJob](10)
	addOp[StopRunner](10)
	addOp[ForgetRunner](10)
}

// ForgeRunnersTable is the snapshot name of the table, for Changes.Tables.
const ForgeRunnersTable = "forgerunner"

// ForgeRunner exists from the creation of a runner's run until the forge has no registration for the run.
type ForgeRunner struct {
	Run ci.RunID
	Key ci.LabelKey
	// Registration is the forge's ID of the runner. It is 0 until the run's step has been placed and registered.
	Registration int64 `json:",omitempty"`
	// Credential lets one runner program take one job. Only Attempt receives it.
	Credential *ci.Sealed   `json:",omitempty"`
	Attempt    ci.AttemptID `json:",omitempty"`
}

// CredentialPurpose is the purpose with which Credential is sealed, for the run's tenant.
func (r *ForgeRunner) CredentialPurpose() string { return "the credential of runner " + string(r.Run) }

var forgeRunnerTable = register(tableSpec[string, *ForgeRunner]{
	name: ForgeRunnersTable, field: func(t *tables) **table[string, *ForgeRunner] { return &t.forgeRunners },
	less: cmp.Less[string], key: func(r *ForgeRunner) string { return string(r.Run) }, watched: true,
})

// ForgeRunners returns all runners, oldest first.
func ForgeRunners(v *View) []*ForgeRunner { return rowsOf(v.t.forgeRunners) }

// ForgeRunnerOf returns the runner of a run, or nil.
func ForgeRunnerOf(v *View, run ci.RunID) *ForgeRunner {
	r, _ := v.t.forgeRunners.get(string(run))
	return r
}

// addForgeRunner follows the creation of any run.
func (x *tx) addForgeRunner(r *ci.Run) {
	step := r.ForgeRunner()
	if step != nil {
		x.t.forgeRunners.put(string(r.ID), &ForgeRunner{Run: r.ID, Key: step.Key})
	}
}

func (x *tx) forgeRunner(id ci.RunID) (*ForgeRunner, *ci.Run, error) {
	runner, r := ForgeRunnerOf(x.view(), id), x.view().Run(id)
	if runner == nil || r == nil {
		return nil, nil, ci.Errorf(ci.Conflict, "run %s has no runner", id)
	}
	return runner, r, nil
}

// refuseForRunner keeps a runner's run to the one execution of the runner program.
func refuseForRunner(r *ci.Run, action string) error {
	if r.ForgeRunner() == nil {
		return nil
	}
	return ci.Errorf(ci.Conflict, "cannot %s run %s: it is a runner, which takes one job; run the job again on the forge", action, r.ID)
}

// RegisterRunner records a runner's registration. A runner has only one, and gets none once it is being stopped.
type RegisterRunner struct {
	Run          ci.RunID
	Attempt      ci.AttemptID
	Registration int64
	Credential   ci.Sealed
}

// Name returns "runner.register".
func (*RegisterRunner) Name() string { return "runner.register" }

func (o *RegisterRunner) apply(x *tx) error {
	old, r, err := x.forgeRunner(o.Run)
	if err != nil {
		return err
	}
	if old.Registration != 0 || r.Cancel != nil || r.State.Terminal() {
		return ci.Errorf(ci.Conflict, "runner %s needs no registration", o.Run)
	}
	runner := *old
	runner.Registration, runner.Credential, runner.Attempt = o.Registration, new(o.Credential), o.Attempt
	x.t.forgeRunners.put(string(o.Run), &runner)
	return nil
}

// SetRunnerJob records the job that the forge has given to a runner.
type SetRunnerJob struct {
	Run ci.RunID
	Job ci.ForgeJob
}

// Name returns "runner.job".
func (*SetRunnerJob) Name() string { return "runner.job" }

func (o *SetRunnerJob) apply(x *tx) error {
	_, r, err := x.forgeRunner(o.Run)
	if err != nil || r.ForgeJob != nil {
		return err
	}
	e := x.edit(r)
	e.run.ForgeJob = new(o.Job)
	e.save()
	return nil
}

// StopRunner cancels the run of a runner that can take no job.
type StopRunner struct {
	Run ci.RunID
	// Deregistered is the registration that the leader has removed, or 0. The op is refused if the runner has another.
	Deregistered int64 `json:",omitempty"`
	Reason       ci.Reason
	Note         string
}

// Name returns "runner.stop".
func (*StopRunner) Name() string { return "runner.stop" }

func (o *StopRunner) apply(x *tx) error {
	runner, _, err := x.forgeRunner(o.Run)
	if err != nil {
		return err
	}
	if runner.Registration != o.Deregistered {
		return ci.Errorf(ci.Conflict, "runner %s has been registered, and may have a job", o.Run)
	}
	return (&CancelRun{Run: o.Run, Reason: o.Reason, Note: o.Note}).apply(x)
}

// ForgetRunner deletes the row of a runner that has ended and is no longer registered.
type ForgetRunner struct{ Run ci.RunID }

// Name returns "runner.forget".
func (*ForgetRunner) Name() string { return "runner.forget" }

func (o *ForgetRunner) apply(x *tx) error {
	r := x.view().Run(o.Run)
	if r != nil && !r.State.Terminal() {
		return ci.Errorf(ci.Conflict, "runner %s has not ended", o.Run)
	}
	x.t.forgeRunners.delete(string(o.Run))
	if r != nil {
		x.edit(r).save() // the usage history waits for this change, because the run's job is now final
	}
	return nil
}
