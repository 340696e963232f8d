package runtime

import (
	"context"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Service is a container that runs beside a step, on a network of the attempt.
type Service struct {
	ID                  string // its host name
	Image               string
	Pull                ci.PullPolicy
	Entrypoint, Command []string // empty keeps the image's
	Env                 []string `json:"-"` // KEY=VALUE, secrets included
	Resources           ci.Resources
	Ready               ci.Readiness
	Ports               []ci.ServicePort `json:",omitempty"` // of the step's localhost
}

// ServiceFollower is a ServiceRunner that reads a service's output in parts.
type ServiceFollower interface {
	// ServiceLogAfter is ServiceLog for the records after the one with the given cursor.
	ServiceLogAfter(ctx context.Context, attempt ci.AttemptID, id string, after Cursor, sink Sink) error
}

// ServiceRunner is a Runtime that runs Spec.Services. Prepare creates them, and Remove deletes
// them if Handle.Services is set.
type ServiceRunner interface {
	// StartService starts a service and returns once it is ready. If it exits or its timeout
	// passes first, the error is a *Problem with ci.ReasonServiceUnready.
	StartService(ctx context.Context, attempt ci.AttemptID, s Service) error
	// ServiceLog writes a service's output so far to the sink. If the service has exited, exit
	// says how. The error is ci.NotFound for a service that was never started.
	ServiceLog(ctx context.Context, attempt ci.AttemptID, id string, sink Sink) (exit string, err error)
}
