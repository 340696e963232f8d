package sequence

import (
	"context"
	"errors"
	"reflect"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

// World is everything outside the state machine.
type World interface {
	// Observe reads the current facts.
	Observe(ctx context.Context, p policy.Pull) (Facts, error)
	// Save stores next in place of old and returns it with its new version. It fails if the
	// stored row has changed, or if this coordinator is no longer the leader.
	Save(ctx context.Context, old, next policy.Pull) (policy.Pull, error)
	// StartTests merges p.Head with p.Test.BaseCommit and starts the runs. It is idempotent.
	StartTests(ctx context.Context, p policy.Pull) (commit string, runs []policy.TestRun, err error)
	// Merge asks the forge to merge exactly p.Head. It sends nothing that could take effect after p.Unsettled.
	Merge(ctx context.Context, p policy.Pull) error
	// Temporary reports whether an action may succeed later, or may have taken effect.
	Temporary(error) bool
}

// ErrNothingToMerge is the error of World.StartTests for a pull request whose changes the base already has.
var ErrNothingToMerge = ci.Errorf(ci.Invalid, "nothing is left to merge")

// maxSteps keeps one pull request from delaying the others while its facts keep changing.
const maxSteps = 10

// Advance takes a pull request as far as it can go now, and returns its state. Each
// action follows a stored decision, so a new leader continues where the old one stopped.
// Call it again soon after an error, and while the state is policy.PullMerging.
func Advance(ctx context.Context, w World, p policy.Pull) (policy.Pull, error) {
	save := func(next policy.Pull) error {
		if reflect.DeepEqual(next, p) {
			return nil
		}
		saved, err := w.Save(ctx, p, next)
		if err == nil {
			p = saved
		}
		return err
	}
	for range maxSteps {
		f, err := w.Observe(ctx, p)
		if err != nil {
			return p, err
		}
		before := p
		next, action := Next(p, f)
		if err := save(next); err != nil {
			return p, err
		}
		var failure error
		switch next = p; action {
		case None:
			if p.State == before.State || p.State != policy.PullQueued {
				return p, nil
			}
		case StartTests:
			commit, runs, err := w.StartTests(ctx, p)
			switch {
			case err == nil:
				next.Test.Commit, next.Test.Runs, next.Test.Started, next.Message = commit, runs, true, ""
				// New runs have no result yet, and the pull requests behind are waiting to start.
				if len(p.Test.Ahead) > 0 && commit != p.Head {
					err = save(next)
					return p, err
				}
			case !w.Temporary(err) && len(p.Test.Ahead) > 0:
				next.Test.Failure, next.Message = ci.Cut("cannot test it: "+err.Error(), 1000), ""
			case errors.Is(err, ErrNothingToMerge):
				next = remove(p, "nothing is left to merge: "+p.Base+" already has its changes; close the pull request")
			case !w.Temporary(err):
				next = remove(p, "cannot test it against "+p.Base+": "+err.Error())
			default:
				if failure = err; p.Message == "" {
					next.Message = ci.Cut("cannot start the tests yet: "+err.Error(), 1000)
				}
			}
		case Merge:
			if failure = w.Merge(ctx, p); failure != nil && !w.Temporary(failure) {
				// This request has no effect, but an earlier one still may.
				next.Unsettled, next.Message = before.Unsettled, ci.Cut("the forge refused the merge: "+failure.Error(), 1000)
			} else if failure != nil && p.Message == "" {
				next.Message = ci.Cut("the forge did not confirm the merge: "+failure.Error(), 1000)
			}
		}
		if err := save(next); err != nil {
			return p, err
		}
		if failure != nil {
			return p, failure
		}
	}
	return p, ci.Errorf(ci.Unavailable, "pull request %d keeps changing", p.Number)
}
