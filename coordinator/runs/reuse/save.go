package reuse

import (
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/runs/inherit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/stepenv"
)

// saveRetries is how long after a step's end its result is still saved during an outage.
const saveRetries = 10 * time.Minute

// saveAll puts the results of a run's executed steps into the index, once their uploads have ended.
func (t *term) saveAll(ctx context.Context, run ci.RunID) (reconcile.Result, error) {
	v := t.Store.View()
	r := v.Run(run)
	if r == nil {
		t.track(v, run)
		return reconcile.Done, nil
	}
	var g errgroup.Group
	g.SetLimit(stepsPerRun)
	for i, s := range r.Steps {
		if !s.AwaitsSave() || s.Last().Live() {
			continue
		}
		g.Go(func() error {
			op := &state.SaveResult{Run: r.ID, Step: s.ID, Generation: s.Generation}
			err := t.save(ctx, v, r, i)
			if reconcile.Temporary(err) && time.Since(s.FinishedAt) < saveRetries {
				return err
			}
			if err != nil && s.State == ci.StepPassed {
				op.NotSaved = note(err)
			}
			return t.propose(ctx, op)
		})
	}
	return reconcile.Done, g.Wait()
}

// save writes the entry of a step that has passed or failed. Its key comes from what the attempt really got, not from the lookup.
func (t *term) save(ctx context.Context, v *state.View, r *ci.Run, i int) error {
	s, def := r.Steps[i], &r.Workflow.Steps[i]
	at := s.Last()
	passed := s.State == ci.StepPassed
	switch {
	case !passed && at.State != ci.AttemptFailed && at.State != ci.AttemptTimedOut:
		return nil // a canceled or lost attempt says nothing about its inputs
	case r.Promotion() != nil || r.Target != nil:
		return errors.New("the run deploys or verifies a service")
	case passed && at.Shell:
		return errors.New("a user opened a shell in the step")
	case def.Upload != nil:
		return errors.New("the step adds steps to its run")
	case passed && inherit.LeavesImages(r.Workflow, i, at):
		return errors.New("the step leaves images for later steps, and a reused step leaves none")
	}
	in, err := t.gather(ctx, v, r, def, at)
	if err != nil {
		return err
	}
	host, err := t.hostOf(v, r, def, at)
	if err != nil && passed {
		return err
	}
	in.environment, err = stepenv.Of(in.step, host, slices.Concat([]string{at.ImageDigest}, at.ServiceDigests))
	if err != nil {
		return err
	}
	t.noteAgent(v, r, s.ID, at.Agent)
	from := ci.ReusedAttempt{
		Run: r.ID, RunName: ci.RunName(r.Workflow.Name, r.Number), Number: at.Number, Fence: at.Fence,
		Duration: max(at.FinishedAt.Sub(at.StartedAt), 0),
	}
	e := entry{Failed: !passed, At: s.FinishedAt, Result: state.ReusedResult{From: from}, Platform: in.environment[stepenv.Platform]}
	if passed {
		e.Result = state.ReusedResult{
			From: from, ImageDigest: at.ImageDigest, Outputs: at.Outputs, Log: at.WholeLog(), Artifacts: at.Artifacts, Split: s.Split,
			TookShare: at.TookShare, MissingSecrets: at.MissingSecrets, SecretVersions: at.SecretVersions,
		}
	}
	scopes := []scope{writable(v, r, s.ID, at)}
	shared := sharingFailures(v, r, s.ID)
	if e.Failed && slices.Contains(shared, scopes[0]) {
		// The failure replaces the protected pass, so that neither a branch's later pass nor an eviction restores it.
		scopes = shared
	}
	for _, to := range scopes {
		err = t.write(ctx, t.index(v), to, in, e)
		if err != nil {
			return t.bucketError(ctx, err)
		}
	}
	return nil
}

// write stores an entry unless the index has a newer one, and the outline of a result that passed.
func (t *term) write(ctx context.Context, x index, s scope, in *inputs, e entry) error {
	ctx, cancel := context.WithTimeout(ctx, bucketTimeout)
	defer cancel()
	key := in.key(x.signer)
	old, err := read[entry](ctx, x, s, key)
	if err != nil || (old != nil && old.At.After(e.At) && !old.misdated()) {
		return err
	}
	err = x.put(ctx, s, key, e)
	if err != nil || e.Failed {
		return err
	}
	depth := outlineDepth(in.files)
	return x.put(ctx, s, latestName, outline{Run: nameOf(e.Result.From), Depth: depth, Parts: in.outline(x.signer, depth)})
}
