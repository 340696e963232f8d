package trigger

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

// leaveOutWait keeps a slow forge from failing a request whose link is already stored.
const leaveOutWait = 10 * time.Second

// LeaveOutWarnings warns of the names that a link leaves out, but that match no job on its default branch.
// They are no error, because another branch or another repository's reusable workflow may have the job.
func (s *Service) LeaveOutWarnings(ctx context.Context, r *ci.Repo) []string {
	if len(r.LeaveOut) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, leaveOutWait)
	defer cancel()
	names, err := s.unmatchedLeaveOut(ctx, r)
	switch {
	case err != nil:
		return []string{fmt.Sprintf("cannot check the names of --leave-out: %v", err)}
	case len(names) > 0:
		return []string{fmt.Sprintf("--leave-out %s matches no job in the workflow files on %s; check the file's name and the job's id",
			strings.Join(names, ","), r.DefaultBranch)}
	}
	return nil
}

func (s *Service) unmatchedLeaveOut(ctx context.Context, r *ci.Repo) ([]string, error) {
	client, err := s.cfg.Links.Client(ctx, r)
	if err != nil {
		return nil, err
	}
	commit, err := client.Commit(ctx, r.Name, forge.BranchPrefix+r.DefaultBranch)
	if err != nil {
		return nil, err
	}
	paths, err := actionsPaths(ctx, client, r, commit.SHA)
	if err != nil {
		return nil, err
	}
	names := r.LeaveOut
	for _, file := range paths[:min(len(paths), maxActionsFiles)] {
		src, err := client.ReadFile(ctx, r.Name, commit.SHA, file, spec.MaxBytes)
		if err != nil {
			return nil, err
		}
		names = actions.UnmatchedNames(names, file, src)
		if len(names) == 0 {
			break
		}
	}
	return names, nil
}
