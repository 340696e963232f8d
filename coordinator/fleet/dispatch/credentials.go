package dispatch

import (
	"context"
	"net/http"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
	"github.com/slipway-ci/slipway/shared/workflow/expr"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// CredentialSource decrypts the credentials of an attempt.
type CredentialSource interface {
	Release(ctx context.Context, v *state.View, r *ci.Run, s *ci.Step, at *ci.Attempt) (*ci.Credentials, error)
}

// CredentialHandler serves CredentialService to agents.
func (s *Service) CredentialHandler(source CredentialSource) (path string, handler http.Handler) {
	path, inner := slipwayv1connect.NewCredentialServiceHandler(credentialService{s, source}, wire.HandlerOptions(s.cfg.Log)...)
	return path, s.withIdentity(inner)
}

type credentialService struct {
	dispatch *Service
	source   CredentialSource
}

// FetchCredentials releases credentials to the agent that holds the attempt.
func (c credentialService) FetchCredentials(ctx context.Context, req *pb.FetchCredentialsRequest) (*pb.FetchCredentialsResponse, error) {
	if _, err := c.dispatch.caller(ctx); err != nil {
		return nil, err
	}
	// A member that lags could release secrets to an agent that was removed or fenced.
	if err := c.dispatch.cfg.Verify(ctx); err != nil {
		return nil, err
	}
	agent, v, err := c.dispatch.session(ctx, req.GetIncarnation())
	if err != nil {
		return nil, err
	}
	ref, ok := findLive(v, agent.ID, ci.AttemptID(req.GetAttempt()))
	r, at := resolveAttempt(v, ref)
	if !ok || at.Fence != req.GetFence() {
		return nil, ci.Errorf(ci.Conflict, "agent %s does not hold attempt %s with fence %d", agent.Name, req.GetAttempt(), req.GetFence())
	}
	credentials, err := c.source.Release(ctx, v, r, expr.WithStartedServices(r, r.Workflow.Step(ref.Step)), at)
	if err != nil {
		return nil, err
	}
	return wire.CredentialsMessage(credentials), nil
}
