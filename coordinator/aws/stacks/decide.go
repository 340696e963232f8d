package stacks

import "github.com/slipway-ci/slipway/shared/service"

// action is the next step for a stack that has a change or is being deleted.
type action int

const (
	wait   action = iota // an operation is in progress
	create               // call CreateStack
	update               // call UpdateStack
	remove               // call DeleteStack
	finish               // the change has succeeded
	fail                 // the change or deletion has failed
	lost                 // the stack was deleted outside Slipway
	forget               // the deletion has succeeded
)

const deleteInProgress = "DELETE_IN_PROGRESS"

// decide never deletes or recreates a stack that has existed, unless an administrator asked for it.
func decide(s *service.Stack, remote *Remote) action {
	switch missing := remote.Status == ""; {
	case remote.busy():
		return wait
	case s.Deleting && missing:
		return forget
	case remote.Status == "DELETE_FAILED" && s.Status == deleteInProgress:
		return fail
	case s.Deleting:
		return remove
	case missing && s.Created:
		return lost
	case missing:
		return create
	case s.Change.Sent && remote.succeeded():
		return finish
	case s.Change.Sent:
		return fail
	case !s.Created && (remote.creationFailed() || remote.Status == "DELETE_FAILED"):
		return remove
	}
	return update
}
