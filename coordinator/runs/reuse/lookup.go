package reuse

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/runs/inherit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/runs/stepenv"
)

// expiryMargin is how long the artifacts of a hit must last. Once the hit is committed, the run keeps them from being deleted.
const expiryMargin = time.Minute

// lookUp ends the lookups that the steps of a run wait for.
func (t *term) lookUp(ctx context.Context, run ci.RunID) (reconcile.Result, error) {
	v := t.Store.View()
	r := v.Run(run)
	if r == nil || r.Cancel != nil {
		return reconcile.Done, nil
	}
	images := &resolver{term: t, view: v, run: r}
	var g errgroup.Group
	g.SetLimit(stepsPerRun)
	for _, set := range readySets(r) {
		g.Go(func() error { return t.decide(ctx, images, set) })
	}
	return reconcile.Done, g.Wait()
}

// shardSet is a step, or the shards of one, as places in the run.
type shardSet struct {
	waiting []int
	partial bool // another shard has ended or executes
	early   bool // another shard is not ready yet
}

// readySets returns the steps that await a lookup. Shards are decided together: their shares of
// the tests are complete only within one run.
func readySets(r *ci.Run) (ready []*shardSet) {
	var all []*shardSet
	for i, s := range r.Steps {
		if i == 0 || !sameShards(r.Workflow.Steps[i-1].Variant, r.Workflow.Steps[i].Variant) {
			all = append(all, &shardSet{})
		}
		set := all[len(all)-1]
		switch {
		case s.AwaitsLookup():
			set.waiting = append(set.waiting, i)
		case s.State == ci.StepPending && s.Reuse == nil:
			set.early = true
		default:
			set.partial = true
		}
	}
	for _, set := range all {
		if len(set.waiting) > 0 && (set.partial || !set.early) {
			ready = append(ready, set)
		}
	}
	return ready
}

func sameShards(a, b *ci.Variant) bool {
	return a != nil && b != nil && b.Shard > 0 && a.Group == b.Group && maps.Equal(a.Matrix, b.Matrix)
}

// decide commits a hit or a miss. Whatever goes wrong in a lookup is a miss, so that a step never waits for a repair.
func (t *term) decide(ctx context.Context, images *resolver, set *shardSet) error {
	r := images.run
	op := &state.EndLookup{Run: r.ID, Generations: state.Generations(r)}
	for _, i := range set.waiting {
		op.Steps = append(op.Steps, r.Steps[i].ID)
	}
	results, miss := t.findAll(ctx, images, set)
	if miss == nil {
		op.Results = results
		err := t.propose(ctx, op)
		if err == nil || ci.KindOf(err) == ci.Conflict || reconcile.Temporary(err) {
			return err
		}
		miss = fmt.Errorf("the earlier result cannot be used: %w", err)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return t.propose(ctx, &state.EndLookup{Run: op.Run, Generations: op.Generations, Steps: op.Steps, Miss: note(miss)})
}

// findAll returns a result for each step of a set, or the reason for a miss.
func (t *term) findAll(ctx context.Context, images *resolver, set *shardSet) ([]state.ReusedResult, error) {
	r := images.run
	for _, i := range set.waiting {
		why := cmp.Or(r.MustExecute(r.Steps[i]), inherit.MustExecute(r.Workflow, i), inherit.ImageInput(r, &r.Workflow.Steps[i]))
		if why != "" {
			return nil, errors.New(why)
		}
	}
	if set.partial {
		return nil, errors.New("shards are reused only all together, and another is skipped or executes")
	}
	results := make([]state.ReusedResult, len(set.waiting))
	misses := make([]error, len(set.waiting))
	var g errgroup.Group
	g.SetLimit(stepsPerRun)
	for k, i := range set.waiting {
		g.Go(func() error {
			results[k], misses[k] = t.find(ctx, images, &r.Workflow.Steps[i])
			return nil
		})
	}
	_ = g.Wait() // the errors are in misses
	miss := cmp.Or(misses...)
	if miss != nil {
		return nil, miss
	}
	for _, result := range results {
		if result.From.Run != results[0].From.Run {
			return nil, errors.New("shards are reused only all together, and their results are from different runs")
		}
	}
	return results, nil
}

// find returns the result that a step can reuse, or the reason for a miss.
func (t *term) find(ctx context.Context, images *resolver, def *ci.Step) (none state.ReusedResult, _ error) {
	v, r := images.view, images.run
	t.awaitSaves(ctx, r, def.ID)
	in, err := t.gather(ctx, v, r, def, nil)
	if err != nil {
		return none, err
	}
	digests, err := images.images(ctx, in.step)
	if err != nil {
		return none, err
	}
	in.environment, err = stepenv.Of(in.step, stepenv.Host{}, digests)
	if err != nil {
		return none, err
	}
	ctx, cancel := context.WithTimeout(ctx, bucketTimeout)
	defer cancel()
	x := t.index(v)
	key := in.key(x.signer)
	scopes := readable(v, r, in.step)
	newest, err := x.newest(ctx, key, scopes, sharingFailures(v, r, def.ID))
	if err != nil {
		return none, t.bucketError(ctx, err)
	}
	if newest == nil {
		return none, t.explainMiss(ctx, v, r, in, scopes)
	}
	result := newest.Result
	if newest.Failed {
		return none, fmt.Errorf("the step failed with the same inputs in run %s", nameOf(result.From))
	}
	if !mayRunOn(t.Platforms(v, r, def), newest.Platform) {
		return none, fmt.Errorf("run %s passed on the platform %s, which this step does not run on", nameOf(result.From), newest.Platform)
	}
	result.Attempt = ci.AttemptID(id.New())
	return result, t.checkArtifacts(ctx, r, def.ID, &result)
}

func nameOf(from ci.ReusedAttempt) string { return cmp.Or(from.RunName, string(from.Run)) }

// bucketError logs the cause, which can name the bucket and its endpoint, and returns what a tenant may know.
func (t *term) bucketError(ctx context.Context, err error) error {
	t.Log.WarnContext(ctx, "cannot use the index of reused results", "error", err)
	return ci.Errorf(ci.Unavailable, "the S3 bucket is unavailable")
}

func (t *term) explainMiss(ctx context.Context, v *state.View, r *ci.Run, in *inputs, scopes []scope) error {
	x := t.index(v)
	if r.Trust == ci.TrustProtected {
		lower, _ := read[entry](ctx, x, scopeOf(v, r, in.step.ID, ci.TrustMember), in.key(x.signer)) // it only explains
		if lower != nil && !lower.Failed {
			return fmt.Errorf("run %s passed with the same inputs, but a protected run reuses only protected results", nameOf(lower.Result.From))
		}
	}
	var latest []*outline
	for _, s := range scopes {
		found, err := read[outline](ctx, x, s, latestName)
		if err != nil {
			return t.bucketError(ctx, err)
		}
		if found != nil {
			latest = append(latest, found)
		}
	}
	return errors.New(explain(in, x.signer, latest))
}

// checkArtifacts fails unless every artifact of a result is in the bucket and will stay there.
func (t *term) checkArtifacts(ctx context.Context, r *ci.Run, step string, result *state.ReusedResult) error {
	if len(result.Artifacts) == 0 {
		return nil
	}
	at := logpath.Of(t.Root, r, step, &ci.Attempt{Reused: &result.From})
	m, err := t.manifest(ctx, at, result.Artifacts)
	if reconcile.Temporary(err) {
		return t.bucketError(ctx, err)
	}
	if err != nil {
		return fmt.Errorf("the artifacts of run %s are no longer in the bucket", nameOf(result.From))
	}
	sizes, err := t.sizesBelow(ctx, at.Artifact(""))
	if err != nil {
		return t.bucketError(ctx, err)
	}
	for _, f := range m.Files {
		size, stored := sizes[at.Artifact(f.Path)]
		switch {
		case f.Expired(time.Now().Add(expiryMargin)):
			return fmt.Errorf("artifact %s of run %s has expired, or will within a minute", printable(f.Path), nameOf(result.From))
		case !stored || size != f.Size:
			return fmt.Errorf("artifact %s of run %s is no longer in the bucket", printable(f.Path), nameOf(result.From))
		}
	}
	return nil
}

func (t *term) sizesBelow(ctx context.Context, prefix string) (map[string]int64, error) {
	sizes := map[string]int64{}
	for after := ""; ; {
		page, err := t.Bucket.List(ctx, prefix, after)
		for _, o := range page {
			sizes[o.Key] = o.Size
		}
		if err != nil || len(page) < objectstore.ListPage {
			return sizes, err
		}
		after = page[len(page)-1].Key
	}
}
