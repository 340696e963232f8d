package submit

import (
	"context"

	"github.com/slipway-ci/slipway/shared/ci"
)

// SubmitDebug creates a planned debug run, with the same checks of grants and limits as Submit.
// Of req, only Actor, Key, Digest and HostPaths count.
func (s *Submitter) SubmitDebug(ctx context.Context, req Request, run ci.Run) (Result, error) {
	req = Request{
		Actor: req.Actor, Key: req.Key, Digest: req.Digest, HostPaths: req.HostPaths,
		Tenant: run.Tenant, Workflow: run.Workflow, Source: run.Source, Trust: run.Trust,
	}
	checked, err := s.check(ctx, req)
	if err != nil {
		return Result{}, err
	}
	run.ID = checked.ID
	run.Source = checked.Source
	run.WorkflowHash = checked.WorkflowHash
	run.Workflow = nil
	return s.createOnce(ctx, req, run)
}
