package submit

import (
	"errors"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

// levelError means that the cluster could not be raised to the level that a workflow needs. Nothing has been created.
type levelError struct{ error }

func (e levelError) Unwrap() error { return e.error }

// markLevelError returns the error of storing a part of a workflow.
func (s *Submitter) markLevelError(part state.Op, err error) error {
	level := s.cfg.Store.View().Level()
	if ci.KindOf(err) == ci.Unavailable && level < caches.RequiredLevel && state.Needs(part) == caches.RequiredLevel {
		return levelError{err}
	}
	return err
}

// orBestEffort calls store, and again without required caches if a coordinator may be too old for them. Workflows with a written
// mode are older than that field, so they must run during an upgrade. The field cannot be optional, because it is in the workflow's hash.
func orBestEffort(w *ci.Workflow, store func(*ci.Workflow) error) error {
	err := store(w)
	_, tooNew := errors.AsType[levelError](err)
	if tooNew {
		return store(caches.BestEffort(w))
	}
	return err
}
