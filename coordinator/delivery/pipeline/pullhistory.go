package pipeline

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/presence"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

// maxAnswers bounds the cache of pullHistory. A large answer counts as several.
const maxAnswers = 100_000

// pullHistory answers questions about pull requests and their commits. The answers
// do not change, so a promotion that waits costs the forge nothing.
type pullHistory struct{ s *Service }

// answers caches the results of pullHistory. The zero value is ready for use.
type answers struct {
	mu    sync.Mutex
	found map[string]answer
	size  int
}

type answer struct {
	value   any
	err     error
	expires time.Time // of an error
}

// ask returns the cached answer to a question about a link, or reads it. The result is
// shared, so a read that its caller has canceled is not stored.
func ask[T any](ctx context.Context, h pullHistory, link *ci.Repo, question string, read func(context.Context, forge.Forge) (T, error)) (T, error) {
	cache, key := &h.s.answers, string(link.ID)+" "+question
	cache.mu.Lock()
	a, ok := cache.found[key]
	cache.mu.Unlock()
	if ok && (a.err == nil || h.s.cfg.Now().Before(a.expires)) {
		return a.value.(T), a.err
	}
	reading, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()
	var value T
	client, err := h.s.cfg.Client(reading, link)
	if err == nil {
		value, err = read(reading, client)
	}
	if err != nil && ctx.Err() != nil {
		return value, err
	}
	cache.mu.Lock()
	defer cache.mu.Unlock()
	if cache.found == nil || cache.size >= maxAnswers {
		cache.found = map[string]answer{}
		cache.size = 0
	}
	cache.size += weight(value)
	cache.found[key] = answer{value, err, h.s.cfg.Now().Add(failureLife)}
	return value, err
}

// weight estimates the memory of an answer, in units of about 500 bytes.
func weight(value any) int {
	switch v := value.(type) {
	case forge.Log:
		return 1 + len(v.Commits)
	case forge.Changes:
		return 1 + len(v.Paths)/8
	case *presence.Patch, func(string) bool:
		return 30
	}
	return 1
}

var errNotHosted = ci.Errorf(ci.Unsupported, "its forge has no pull requests")

// readPull returns a pull request as of an occasion, which is part of the cache's key. A deleted one has only its number.
func (h pullHistory) readPull(ctx context.Context, link *ci.Repo, number int, occasion string) (forge.PullRequest, error) {
	return ask(ctx, h, link, fmt.Sprintln("pull", number, occasion), func(ctx context.Context, client forge.Forge) (forge.PullRequest, error) {
		pulls, ok := client.(forge.Hosted)
		if !ok {
			return forge.PullRequest{}, errNotHosted
		}
		pr, err := pulls.PullRequest(ctx, link.Name, number)
		if errors.Is(err, forge.ErrNotFound) { // deleted, unless Slipway has lost access to the repository
			_, err = client.Repository(ctx, link.Name)
		}
		pr.Number = number
		pr.Body = ""
		return pr, err
	})
}

// pull returns the current state of a pull request. head may be nil. If it is open, the forge is not asked.
func (h pullHistory) pull(ctx context.Context, link *ci.Repo, number int, head *ci.Head) (forge.PullRequest, error) {
	if head.Open() {
		return forge.PullRequest{Number: number, Open: true}, nil
	}
	occasion := ""
	if head != nil {
		occasion = head.Pull.MergeCommit
	}
	pr, err := h.readPull(ctx, link, number, occasion)
	if err != nil || pr.MergeCommit != "" { // a merge is final
		return pr, err
	}
	return h.readPull(ctx, link, number, h.s.cfg.Now().Truncate(time.Minute).Format(time.RFC3339))
}

// log lists the commits that head contains and base does not.
func (h pullHistory) log(ctx context.Context, link *ci.Repo, base, head string) (forge.Log, error) {
	return ask(ctx, h, link, fmt.Sprintln("log", base, head), func(ctx context.Context, client forge.Forge) (forge.Log, error) {
		log, err := client.Log(ctx, link.Name, base, head)
		for i, c := range log.Commits {
			log.Commits[i].Message = strings.Clone(ci.Cut(c.Message, 4<<10))
		}
		return log, err
	})
}

// contains reports whether ancestor is part of the history of commit.
func (h pullHistory) contains(ctx context.Context, link *ci.Repo, commit, ancestor string) (bool, error) {
	if commit == ancestor {
		return true, nil
	}
	return ask(ctx, h, link, fmt.Sprintln("contains", commit, ancestor), func(ctx context.Context, client forge.Forge) (bool, error) {
		missing, err := client.Log(ctx, link.Name, commit, ancestor)
		if errors.Is(err, forge.ErrNotFound) { // a force push has removed ancestor, unless Slipway has lost access
			_, err = client.Commit(ctx, link.Name, commit)
			return false, err
		}
		return err == nil && !missing.Incomplete && len(missing.Commits) == 0, err
	})
}

// pullChanges lists the paths of a pull request. A forge that has lost them lists none, so that counts as incomplete.
func (h pullHistory) pullChanges(ctx context.Context, link *ci.Repo, pr forge.PullRequest) (forge.Changes, error) {
	return ask(ctx, h, link, fmt.Sprintln("paths", pr.Number, pr.HeadCommit), func(ctx context.Context, client forge.Forge) (forge.Changes, error) {
		pulls, ok := client.(forge.Hosted)
		if !ok || pr.HeadCommit == "" {
			return forge.Changes{Incomplete: true}, nil
		}
		changed, err := pulls.PullRequestChanges(ctx, link.Name, pr.Number)
		changed.Incomplete = changed.Incomplete || len(changed.Paths) == 0
		return changed, err
	})
}

// inputs names the files of a link's service at a commit: its sources, or only those whose change builds a release.
type inputs struct {
	commit    string
	ofRelease bool
}

// releaseInputs are the files by which a merged pull request can reach an environment on its own.
func releaseInputs(pr forge.PullRequest) inputs {
	return inputs{commit: pr.MergeCommit, ofRelease: true}
}

func (h pullHistory) selects(ctx context.Context, link *ci.Repo, of inputs) (func(path string) bool, error) {
	read := h.s.cfg.Sources
	switch {
	case of.ofRelease && h.s.cfg.ReleaseSources != nil:
		read = h.s.cfg.ReleaseSources
	case read == nil || link.Dir == "":
		return func(file string) bool { return inDirectory(file, link.Dir) }, nil
	}
	return ask(ctx, h, link, fmt.Sprintln("inputs", of), func(ctx context.Context, _ forge.Forge) (func(string) bool, error) {
		return read(ctx, link, of.commit)
	})
}

func inDirectory(file, dir string) bool { return dir == "" || strings.HasPrefix(file, dir+"/") }

// changesInputs reports whether a pull request may change the inputs of a link's service.
func (h pullHistory) changesInputs(ctx context.Context, link *ci.Repo, pr forge.PullRequest, of inputs) (bool, error) {
	changed, err := h.pullChanges(ctx, link, pr)
	if err != nil || changed.Incomplete {
		return true, err
	}
	selected, err := h.selects(ctx, link, of)
	return err != nil || slices.ContainsFunc(changed.Paths, selected), err
}

type changedService struct {
	name     string // empty if there is none
	pipeline []string
}

// changedService returns the service of a link, if a merged pull request has changed it. It reads the
// file of the merge commit, because the pull request may add the service or one of its environments.
func (h pullHistory) changedService(ctx context.Context, link *ci.Repo, pr forge.PullRequest) (changedService, error) {
	merge := pr.MergeCommit
	changed, err := h.changesInputs(ctx, link, pr, releaseInputs(pr))
	if err != nil || !changed {
		return changedService{}, err
	}
	return ask(ctx, h, link, fmt.Sprintln("service", merge), func(ctx context.Context, _ forge.Forge) (changedService, error) {
		f, err := h.s.readFile(ctx, link.Tenant, link.ID, ci.Source{Repo: link.URL, SHA: merge}, spec.ServicePath)
		if ci.KindOf(err) == ci.Invalid {
			// A later commit can repair the file, so this must not close the gate permanently.
			for _, p := range h.s.cfg.Store.View().Pipelines() {
				if p.Rules != nil && p.Rules.Repo == link.ID {
					return changedService{p.Service, p.Rules.File.Pipeline}, nil
				}
			}
		}
		if err != nil || f == nil {
			return changedService{}, err
		}
		return changedService{f.Service, f.Pipeline}, nil
	})
}
