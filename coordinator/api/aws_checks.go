package api

import (
	"context"

	"github.com/slipway-ci/slipway/coordinator/state"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// awsCheckService serves AWSCheckService.
type awsCheckService struct{ a *API }

// StartAWSCheck starts a check of the permissions in AWS.
func (s awsCheckService) StartAWSCheck(ctx context.Context, _ *pb.StartAWSCheckRequest) (*pb.StartAWSCheckResponse, error) {
	err := s.a.propose(ctx, "", &state.RecordAccess{Action: "aws.check"})
	if err != nil {
		return nil, err
	}
	id, err := s.a.cfg.AWSChecks.Start(ctx)
	return &pb.StartAWSCheckResponse{Id: id}, err
}

// GetAWSCheck returns the findings of a check.
func (s awsCheckService) GetAWSCheck(_ context.Context, req *pb.GetAWSCheckRequest) (*pb.GetAWSCheckResponse, error) {
	findings, done, err := s.a.cfg.AWSChecks.Findings(req.GetId())
	if err != nil {
		return nil, err
	}
	res := &pb.GetAWSCheckResponse{Done: done}
	for _, f := range findings {
		res.Findings = append(res.Findings, &pb.AWSFinding{
			Scope: f.Scope, Check: f.Check, Identity: f.Identity, Action: valid(f.Action), State: string(f.State), Found: valid(f.Found), Do: valid(f.Do),
		})
	}
	return res, nil
}
