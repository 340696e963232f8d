package jobstorage

import (
	"cmp"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/platform"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// As on GitHub, a job saves caches for its own ref, and also restores those of its pull request's branches and of the
// default branch. Trust levels divide each ref's caches further.

const branchPrefix = "refs/heads/"

// ownRef returns the ref for which a run saves caches.
func ownRef(r *ci.Run) string {
	if r.Trigger == nil {
		return r.Source.Ref
	}
	return cmp.Or(r.Source.Ref, r.Trigger.From)
}

// cacheScope is the prefix of the session's caches.
func (s session) cacheScope() string {
	scope := ci.CanonicalRepo(s.Run.Source.Repo) + "\x00" + s.ref
	if s.Run.ForReading().Trigger == nil { // its submitter can name any ref, and upload any files
		scope += "\x00unlinked"
	}
	if environment := s.environment(); environment != "" { // work that has not passed its gates must not reach its secrets
		scope += "\x00" + environment
	}
	if s.Attempt.Trust == ci.TrustProtected && slices.ContainsFunc(s.Run.ManualInputs(), ci.ManualInput.Unchecked) {
		scope += "\x00free text" // nobody has reviewed what such a run saves
	}
	askedForArm := s.Attempt.Placement != nil && s.Attempt.Placement.Tags[ci.TagArch] == platform.ARM64
	if s.Attempt.Platform != "" && !askedForArm { // the job's keys were written for x86-64, so they may not name the platform
		scope += "\x00" + s.Attempt.Platform
	}
	repo := s.store.digest("repository", scope)
	return logpath.Caches(s.cfg.Root, s.Run.Tenant) + s.Attempt.Trust.String() + "-actions." + repo + "-"
}

// environment returns the environment whose gates the job has passed, or "".
func (s session) environment() string { return s.Run.JobEnvironment(s.Step.ID) }

// readableScopes returns a session for each scope that the job restores from, in the order of its search. Only the first
// may save. A job whose cache-mode forbids restoring has none, so each of its lookups is a miss, which all clients accept.
func (s session) readableScopes() (scopes []session) {
	if !actions.CacheAccessOf(s.Step.Actions.CacheMode).Restore {
		return nil
	}
	if s.Attempt.Trust == ci.TrustUntrusted {
		return []session{s}
	}
	levels := []session{s}
	if s.Attempt.Trust == ci.TrustMember && s.Run.ForReading().Trigger != nil && s.environment() == "" {
		protected := s.Job
		protected.Attempt = new(*s.Attempt)
		protected.Attempt.Trust = ci.TrustProtected
		levels = append(levels, s.session(protected))
	}
	for _, ref := range readableRefs(s.cfg.View(), s.Run.ForReading()) {
		for _, level := range levels {
			level.ref = ref
			scopes = append(scopes, level)
		}
	}
	return scopes
}

// readableRefs returns a run's own ref, the branches of its pull request, and the default branch.
func readableRefs(v *state.View, r *ci.Run) []string {
	branches := []string{actions.HeadBranch(r)}
	if r.Trigger != nil {
		branches = append(branches, r.Trigger.BaseBranch)
	}
	if r.Try != nil {
		branches = append(branches, r.Try.BaseBranch)
	}
	link := state.LinkOf(v, r)
	if link != nil {
		branches = append(branches, link.DefaultBranch)
	}
	refs := []string{ownRef(r)}
	for _, branch := range branches {
		if branch != "" && !slices.Contains(refs, branchPrefix+branch) {
			refs = append(refs, branchPrefix+branch)
		}
	}
	return refs
}
