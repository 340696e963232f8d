package api

import (
	"context"
	"fmt"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// find returns the run that a caller names: its id, a name such as ci#12, or a unique prefix or suffix of its id. An
// archived run needs its name, its id or the last 8 characters of it.
func (a *API) find(ctx context.Context, v *state.View, name string) (*ci.Run, error) {
	name, err := a.runNamed(ctx, v, strings.TrimSpace(name))
	if err != nil {
		return nil, err
	}
	if name = strings.ToLower(name); name == "" {
		return nil, ci.FieldErrorf(ci.Invalid, "run", "the request names no run")
	}
	who := a.cfg.Caller(ctx)
	found := v.FindRun(name, func(r *ci.Run) bool { return who.knows(r.Tenant) })
	switch len(found) {
	case 0:
		r, err := a.archived(ctx, v, a.fullRunID(ctx, v, name))
		if r == nil && err == nil {
			err = ci.FieldErrorf(ci.NotFound, "run", "there is no run %q; `slipway runs ls` lists them", name)
		}
		if err != nil {
			return nil, err
		}
		found = append(found, r)
		fallthrough
	case 1:
		if err := who.authorize(found[0].Tenant); err != nil {
			return nil, err
		}
		return found[0], nil
	}
	ids := make([]string, len(found))
	for i, r := range found {
		ids[i] = string(r.ID)
	}
	return nil, ci.FieldErrorf(ci.Invalid, "run", "%q is ambiguous; it matches %s: give more of the id", name, strings.Join(ids, ", "))
}

// findOriginal is find, but returns the original in place of a debug run.
func (a *API) findOriginal(ctx context.Context, v *state.View, name string) (*ci.Run, error) {
	r, err := a.find(ctx, v, name)
	if err != nil || r.Debug == nil {
		return r, err
	}
	return a.find(ctx, v, string(r.Debug.Run))
}

// maxNamed bounds how many names a message lists.
const maxNamed = 20

// findStep returns a step of a run by its id.
func findStep(r *ci.Run, id string) (*ci.StepRun, error) {
	if s := r.Step(id); s != nil {
		return s, nil
	}
	if steps := groupSteps(r, id); steps != nil {
		return nil, ci.FieldErrorf(ci.Invalid, "step", "%s of run %s is a group of steps; name one of %s", id, r.ID, names(steps))
	}
	ids := make([]string, 0, len(r.Steps))
	for _, s := range r.Steps {
		ids = append(ids, s.ID)
	}
	if id == "" {
		return nil, ci.FieldErrorf(ci.Invalid, "step", "the request names no step; run %s has %s", r.ID, names(ids))
	}
	return nil, ci.FieldErrorf(ci.NotFound, "step", "run %s has no step %q; it has %s", r.ID, id, names(ids))
}

// findAttempt returns the attempt with a number, for 0 the latest, and nil when
// there is none yet.
func findAttempt(r *ci.Run, s *ci.StepRun, number int) (*ci.Attempt, error) {
	if number == 0 {
		return defaultLogAttempt(s), nil
	}
	for _, at := range s.Attempts {
		if at.Number == number {
			return at, nil
		}
	}
	return nil, ci.FieldErrorf(ci.NotFound, "attempt", "step %s of run %s has no attempt %d; it has had %d", s.ID, r.ID, number, len(s.Attempts))
}

func names(all []string) string {
	switch n := len(all); {
	case n == 0:
		return "none"
	case n > maxNamed:
		return strings.Join(all[:maxNamed], ", ") + fmt.Sprintf(" and %d more", n-maxNamed)
	default:
		return strings.Join(all, ", ")
	}
}
