package actionsource

import (
	"context"
	"io"
	"net/http"

	"github.com/slipway-ci/slipway/coordinator/actions/jobrouter"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Mount adds the routes through which runners get actions.
func (s *Service) Mount(mux *jobrouter.Mux) {
	mux.Handle("GET "+jobendpoint.ActionsPath, func(w http.ResponseWriter, _ *http.Request, _ jobrouter.Job) error {
		w.Header().Set(jobendpoint.HeaderActionsHost, state.ActionsSettingsOf(s.cfg.View()).Host)
		return nil
	})
	mux.Handle("GET "+jobendpoint.ActionsPath+"/{owner}/{repo}", s.serveAction)
}

// serveAction sends the files of an action at the commit that the run has pinned, as a tar archive in zstd.
func (s *Service) serveAction(w http.ResponseWriter, r *http.Request, job jobrouter.Job) error {
	ctx := r.Context()
	commit, key, err := s.pin(ctx, job, r.PathValue("owner")+"/"+r.PathValue("repo"), r.URL.Query().Get("ref"))
	if err != nil {
		return err
	}
	archive, err := s.cfg.Bucket.Get(ctx, key, 0, -1)
	if err != nil {
		return ci.Errorf(ci.Unavailable, "cannot read the cache of actions: %w", err)
	}
	defer archive.Close()
	w.Header().Set("Content-Type", "application/zstd")
	w.Header().Set(jobendpoint.HeaderCommit, commit)
	_, _ = io.Copy(w, archive) // the runner detects a truncated archive
	return nil
}

// pin returns the job's commit for repo at ref and its key in the cache. The first use records the commit.
func (s *Service) pin(ctx context.Context, job jobrouter.Job, repo, ref string) (commit, key string, _ error) {
	user := User{Tenant: job.Run.Tenant, Trust: job.Attempt.Trust, Repo: job.Run.Source.Repo}
	locked, err := actions.LockedAction(job.Run.Workflow.Actions, job.Step.Actions, repo, ref)
	if err != nil {
		return "", "", err
	}
	if locked.Commit != "" {
		key, err = s.pinLocked(ctx, job.Run.ID, user, locked)
		return locked.Commit, key, err
	}
	// The allow list also applies to what a run has pinned, so that denying an action stops it immediately.
	o, err := s.originOf(s.cfg.View(), user, repo, ref)
	if err != nil {
		return "", "", err
	}
	pins := func() []ci.ActionPin {
		if run := s.cfg.View().Run(job.Run.ID); run != nil && run.Actions != nil {
			return run.Actions.Pins
		}
		return nil
	}
	if commit = state.PinnedCommit(pins(), repo, ref); commit == "" {
		if err := state.CheckPinCount(pins()); err != nil {
			return "", "", err
		}
		if commit, err = s.resolve(ctx, o, ref); err != nil {
			return "", "", err
		}
		// Only a commit that is in the cache is pinned, so later jobs do not need the host.
		if _, err := s.ensure(ctx, o, ref, commit); err != nil {
			return "", "", err
		}
		op := &state.PinAction{Run: job.Run.ID, Pin: ci.ActionPin{Repo: repo, Ref: ref, Commit: commit}}
		if _, err := s.cfg.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: op}); err != nil {
			return "", "", err
		}
		if commit = state.PinnedCommit(pins(), repo, ref); commit == "" { // another job may have been first
			return "", "", ci.Errorf(ci.Unavailable, "this coordinator has not recorded the commit of %s@%s yet", repo, ref)
		}
	}
	key, err = s.ensure(ctx, o, ref, commit)
	return commit, key, err
}
