package actionsource

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
)

// maxHistoryPages bounds the search for a locked commit. A page has forge.MaxLog commits.
const maxHistoryPages = 40

// lockedOrigin is originOf for a commit that a lock file records. The allow list may name the
// ref or the commit, and a denial of either wins.
func (s *Service) lockedOrigin(v *state.View, u User, locked ci.ActionPin) (origin, error) {
	settings := state.ActionsSettingsOf(v)
	allows := func(pattern string) bool { return !strings.HasPrefix(pattern, "!") }
	denials := state.ActionsSettings{Allow: slices.DeleteFunc(slices.Clone(settings.Allow), allows)}
	refUnlisted := !settings.Allows(locked.Repo, locked.Ref) && denials.Allows(locked.Repo, locked.Ref)
	commitAllowed := settings.Allows(locked.Repo, locked.Commit)
	commitDenied := denials.Allows(locked.Repo, locked.Ref) && !denials.Allows(locked.Repo, locked.Commit)
	if (refUnlisted && commitAllowed) || commitDenied {
		return s.originOf(v, u, locked.Repo, locked.Commit)
	}
	return s.originOf(v, u, locked.Repo, locked.Ref)
}

// verifyLocked returns an error unless the history of the ref contains the locked commit, as GitHub does.
// A host serves the commits of all forks, so a lock file could otherwise run any code under an allowed tag.
func (s *Service) verifyLocked(ctx context.Context, o origin, locked ci.ActionPin) error {
	tip, err := s.resolve(ctx, o, locked.Ref)
	if err != nil || tip == locked.Commit {
		return err
	}
	refuse := func(kind ci.Kind, cause string) error {
		return ci.Errorf(kind, "%s records commit %s for %s@%s, but %s", actions.LockPath, locked.Commit, locked.Repo, locked.Ref, cause)
	}
	// Sharing one ref of a private repository does not share its history.
	if o.audience == sharedAudience && !state.ActionsSettingsOf(s.cfg.View()).Shares(locked.Repo, locked.Commit) {
		return refuse(ci.Forbidden, "only the current commit of that ref is shared; run `gh actions-lock --relock`")
	}
	client, err := s.client(ctx, o)
	if err != nil {
		return o.explain(locked.Ref, err)
	}
	_, err = client.Commit(ctx, o.url, locked.Commit)
	if errors.Is(err, forge.ErrNotFound) {
		return refuse(ci.NotFound, o.url+" has no such commit")
	}
	if err != nil {
		return o.explain(locked.Ref, err)
	}
	seen, heads := map[string]bool{}, []string{tip}
	for range maxHistoryPages {
		page, err := client.Log(ctx, o.url, locked.Commit, heads[0])
		if err != nil {
			return o.explain(locked.Ref, err)
		}
		seen[heads[0]] = true
		for _, commit := range page.Commits {
			if slices.Contains(commit.Parents, locked.Commit) {
				return nil
			}
			seen[commit.SHA] = true
			if page.Incomplete {
				heads = append(heads, commit.Parents...)
			}
		}
		heads = slices.DeleteFunc(heads, func(commit string) bool { return seen[commit] })
		if len(heads) == 0 {
			return refuse(ci.Conflict, "the history of that ref does not contain it; find out whether the ref or the lock file was changed")
		}
	}
	return refuse(ci.Exhausted, "it is not in the recent history of that ref; run `gh actions-lock --relock`")
}

// pinLocked records a locked commit in the run on its first use, and returns its key in the cache. The pin
// names the commit in place of the ref, which can have another commit in the run's other files.
func (s *Service) pinLocked(ctx context.Context, id ci.RunID, u User, locked ci.ActionPin) (key string, _ error) {
	v := s.cfg.View()
	o, err := s.lockedOrigin(v, u, locked)
	if err != nil {
		return "", err
	}
	var pins []ci.ActionPin
	if run := v.Run(id); run != nil && run.Actions != nil {
		pins = run.Actions.Pins
	}
	isLocked := func(p ci.ActionPin) bool { return p.Commit == locked.Commit && strings.EqualFold(p.Repo, locked.Repo) }
	if slices.ContainsFunc(pins, isLocked) {
		return s.ensure(ctx, o, locked.Ref, locked.Commit)
	}
	if err := state.CheckPinCount(pins); err != nil {
		return "", err
	}
	if err := s.verifyLocked(ctx, o, locked); err != nil {
		return "", err
	}
	key, err = s.ensure(ctx, o, locked.Ref, locked.Commit)
	if err != nil {
		return "", err
	}
	op := &state.PinAction{Run: id, Pin: ci.ActionPin{Repo: locked.Repo, Ref: locked.Commit, Commit: locked.Commit}}
	_, err = s.cfg.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: op})
	return key, err
}

// ReadLocked is Read for the commit that a lock file records.
func (r *Reader) ReadLocked(ctx context.Context, locked ci.ActionPin, path string) (text []byte, commit string, _ error) {
	o, err := r.s.lockedOrigin(r.s.cfg.View(), r.user, locked)
	if err != nil {
		return nil, "", err
	}
	if !slices.Contains(r.verified, locked) {
		if err := r.s.verifyLocked(ctx, o, locked); err != nil {
			return nil, "", err
		}
		r.verified = append(r.verified, locked)
	}
	text, err = r.s.readAt(ctx, o, locked.Commit, locked.Commit, path)
	return text, locked.Commit, err
}
