package dispatch

import (
	"context"
	"net/http"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// AppendFunc adds the steps that an attempt has uploaded to its run, and returns their ids.
type AppendFunc func(ctx context.Context, ref state.AttemptRef, fence uint64, text []byte) ([]string, error)

// UploadHandler serves StepUploadService to agents.
func (s *Service) UploadHandler(appendSteps AppendFunc) (path string, handler http.Handler) {
	opts := append(wire.HandlerOptions(s.cfg.Log), connect.WithReadMaxBytes(maxMessage))
	path, inner := slipwayv1connect.NewStepUploadServiceHandler(uploadService{s, appendSteps}, opts...)
	return path, s.withIdentity(inner)
}

type uploadService struct {
	dispatch    *Service
	appendSteps AppendFunc
}

// UploadSteps appends steps to the run of an attempt that the agent holds.
func (u uploadService) UploadSteps(ctx context.Context, req *pb.UploadStepsRequest) (*pb.UploadStepsResponse, error) {
	agent, v, err := u.dispatch.session(ctx, req.GetIncarnation())
	if err != nil {
		return nil, err
	}
	ref, ok, err := u.dispatch.lookupAttempt(ctx, v, agent.ID, ci.AttemptID(req.GetAttempt()), findLive)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, ci.Errorf(ci.Conflict, "agent %s does not hold attempt %s", agent.Name, req.GetAttempt())
	}
	steps, err := u.appendSteps(ctx, ref, req.GetFence(), req.GetYaml())
	return &pb.UploadStepsResponse{Steps: steps}, err
}

// uploadToRepeat returns the upload without which a retry must not succeed, or nil.
// Only the agent can see that an attempt has uploaded nothing.
func uploadToRepeat(def *ci.Step, at *ci.Attempt) *ci.Upload {
	if at.Number == 1 || def.Upload == nil || len(def.Upload.Steps) == 0 {
		return nil
	}
	return &ci.Upload{Digest: def.Upload.Digest}
}
