package pipeline

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/delivery/contributors"
	gates "github.com/slipway-ci/slipway/coordinator/delivery/policy"
	"github.com/slipway-ci/slipway/coordinator/delivery/presence"
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// historyTimeout bounds how long a slow forge delays a promotion.
	historyTimeout = 20 * time.Second
	// failureLife is how long a failure to read history is cached.
	failureLife = 15 * time.Second
	// maxCached bounds the cache of changes, in paths and commits.
	maxCached = 200_000
)

// changes are the commits and files that a promotion ships.
type changes struct {
	commits []forge.LogCommit
	// head is the release's own commit if the environment already has it, as after a newer release.
	head []forge.LogCommit
	// removed are the commits that the environment has, and of which the release has not even a copy.
	removed     []forge.LogCommit
	moreRemoved bool
	files       []string
	complete    bool
	truncated   bool // commits
	commitURL   string
	// problem says why they are unknown. It is temporary if another attempt may succeed.
	problem   string
	temporary bool
	// unread says why the repository of these commits, or of those behind an image, cannot be read.
	unread string
	// imageTruncated is set if the forge lists only some of the commits behind an image.
	imageTruncated bool
	// images are the changed images that the release was made from, and inherited are the changes behind them.
	images    []promotion.ImageChange
	inherited []contributors.Change
	// dependencies are those of the pull requests behind the commits.
	dependencies []gates.Dependency
}

func (c changes) removes() bool { return len(c.removed) > 0 || c.moreRemoved }

// span is a range of commits. An empty base stands for a first deployment.
type span struct {
	repo       ci.RepoID
	base, head string
}

// spanOf returns what deploying a release to a key changes.
func spanOf(v *state.View, k service.Key, release string) span {
	r := v.Release(release)
	if r == nil || r.Repo == "" {
		return span{}
	}
	s := span{repo: r.Repo, head: r.Source.SHA}
	link := releaseLink(v, r)
	if link != nil {
		s.repo = link.ID
	}
	// After a release without a commit, the last one with a commit is the best base.
	from := lastWithCommit(v, k, r)
	if from != nil && (from.Repo == r.Repo || from.Source.Repo == r.Source.Repo) {
		s.base = from.Source.SHA
	}
	return s
}

func (c changes) summary(v *state.View, k service.Key) promotion.Changes {
	out := promotion.Changes{Unknown: c.problem, CommitURL: c.commitURL, More: c.truncated || len(c.commits) > promotion.MaxCommits}
	if r := serving(v, k); r != nil {
		out.From = r.Name()
	}
	out.Commits, out.Removed = storedCommits(c.commits), storedCommits(c.removed)
	out.Images = c.images
	out.MoreRemoved = c.moreRemoved || len(c.removed) > promotion.MaxCommits
	return out
}

func storedCommits(commits []forge.LogCommit) (out []promotion.Commit) {
	for _, commit := range commits[:min(len(commits), promotion.MaxCommits)] {
		subject, _, _ := strings.Cut(commit.Message, "\n")
		stored := promotion.Commit{SHA: commit.SHA, Author: oneLine(commit.Author, 80), Subject: oneLine(subject, 160)}
		if year := commit.Time.Year(); year > 1970 && year < 9999 {
			stored.Time = commit.Time.UTC()
		}
		out = append(out, stored)
	}
	return out
}

func oneLine(text string, limit int) string {
	text = strings.Map(func(r rune) rune {
		if r < ' ' || r >= 0x7f && r < 0xa0 {
			return ' '
		}
		return r
	}, text)
	return ci.Cut(strings.TrimSpace(text), limit)
}

type cachedChanges struct {
	changes
	expires time.Time // of a failure
}

// cached returns the result of read for a key, reading it if necessary.
func (s *Service) cached(key span, read func() (changes, error)) changes {
	s.mu.Lock()
	c, ok := s.cache[key]
	s.mu.Unlock()
	if ok && (c.expires.IsZero() || time.Now().Before(c.expires)) {
		return c.changes
	}
	found, err := read()
	c = cachedChanges{changes: found}
	if err = links.Explain("repo", err); err != nil {
		c = cachedChanges{changes{problem: oneLine("cannot read the repository: "+err.Error(), 300), temporary: reconcile.Temporary(err)}, time.Now().Add(failureLife)}
		c.unread = c.problem
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cachedSize += 1 + 10*(len(c.commits)+len(c.removed)) + len(c.files); s.cachedSize > maxCached {
		clear(s.cache)
		s.cachedSize = 0
	}
	s.cache[key] = c
	return c.changes
}

// changes reads a span from the forge. The result is shared, so a caller's cancellation does not stop the read.
func (s *Service) changes(ctx context.Context, sp span) changes {
	if sp.repo == "" {
		return changes{problem: "the release was not built from a linked repository"}
	}
	return s.cached(sp, func() (changes, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), historyTimeout)
		defer cancel()
		return s.readChanges(ctx, sp)
	})
}

// openLink opens the forge of a link.
func (s *Service) openLink(ctx context.Context, link ci.RepoID) (*ci.Repo, forge.Forge, error) {
	repo := s.cfg.Store.View().Repo(link)
	if repo == nil {
		return nil, nil, ci.Errorf(ci.NotFound, "it is no longer linked")
	}
	client, err := s.cfg.Client(ctx, repo)
	if err != nil {
		return nil, nil, err
	}
	return repo, client, nil
}

func (s *Service) readChanges(ctx context.Context, sp span) (c changes, _ error) {
	repo, client, err := s.openLink(ctx, sp.repo)
	if err != nil {
		return c, err
	}
	log, err := client.Log(ctx, repo.Name, sp.base, sp.head)
	if err != nil {
		return c, err
	}
	isSource, err := s.sourcesOf(ctx, repo, sp)
	if err != nil {
		return c, err
	}
	touches := func(commit forge.LogCommit) bool {
		return repo.Dir == "" || s.touches(ctx, client, repo, commit, isSource)
	}
	var files forge.Changes
	if sp.base == "" {
		files, err = client.AllFiles(ctx, repo.Name, sp.head)
	} else {
		files, err = client.Changes(ctx, repo.Name, sp.base, sp.head)
	}
	c = changes{files: files.Paths, complete: !log.Incomplete && !files.Incomplete, truncated: log.Incomplete}
	if repo.WebURL != "" {
		c.commitURL = repo.WebURL + "/commit/"
	}
	for _, commit := range log.Commits {
		commit.Message = ci.Cut(commit.Message, 4<<10)
		if commit.SHA == sp.head || touches(commit) {
			c.commits = append(c.commits, commit)
		}
	}
	descends := slices.ContainsFunc(log.Commits, func(commit forge.LogCommit) bool { return slices.Contains(commit.Parents, sp.base) })
	if err == nil && sp.base != "" && sp.base != sp.head && !descends {
		err = c.readRemoved(ctx, client, repo, sp, touches)
	}
	if err == nil && !c.moreRemoved {
		c.removed, err = presence.Missing(ctx, linkHistory{pullHistory{s}, repo}, c.removed, sp.base, sp.head, isSource)
	}
	if err == nil && len(log.Commits) == 0 {
		log, err = client.Log(ctx, repo.Name, "", sp.head)
		c.head = log.Commits
	}
	return c, cmp.Or(err, ctx.Err())
}

// readRemoved lists the commits that only the base of a span has.
func (c *changes) readRemoved(ctx context.Context, client forge.Forge, repo *ci.Repo, sp span, touches func(forge.LogCommit) bool) error {
	log, err := client.Log(ctx, repo.Name, sp.head, sp.base)
	if reconcile.Temporary(links.Explain("repo", err)) {
		return err
	}
	c.moreRemoved = log.Incomplete || err != nil // a force push may have deleted the base
	for _, commit := range log.Commits {
		commit.Message = ci.Cut(commit.Message, 4<<10)
		if touches(commit) {
			c.removed = append(c.removed, commit)
		}
	}
	return nil
}

// sourcesOf returns the test for the files that the head of a span is made from.
func (s *Service) sourcesOf(ctx context.Context, repo *ci.Repo, sp span) (func(string) bool, error) {
	if repo.Dir == "" || sp.base == "" || s.cfg.Sources == nil {
		return func(file string) bool { return inDirectory(file, repo.Dir) }, nil
	}
	return s.cfg.Sources(ctx, repo, sp.head)
}

// touches reports whether a commit of a monorepo may change a source.
func (s *Service) touches(ctx context.Context, client forge.Forge, repo *ci.Repo, c forge.LogCommit, isSource func(string) bool) bool {
	if len(c.Parents) == 0 {
		return true
	}
	diff := s.cached(span{repo: repo.ID, base: "parent", head: c.SHA}, func() (changes, error) {
		files, err := client.Changes(ctx, repo.Name, c.Parents[0], c.SHA)
		return changes{files: files.Paths, complete: !files.Incomplete}, err
	})
	return !diff.complete || slices.ContainsFunc(diff.files, isSource)
}

// Running returns the release that a key runs if it contains a commit, or nil. It is nil too if the forge cannot say.
func (s *Service) Running(ctx context.Context, k service.Key, commit string) *service.Release {
	v := s.cfg.Store.View()
	r := serving(v, k)
	if r == nil || r.Source.SHA == commit {
		return r
	}
	missing := s.changes(ctx, span{repo: spanOf(v, k, r.ID).repo, base: r.Source.SHA, head: commit})
	if missing.problem != "" || len(missing.commits) > 0 {
		return nil
	}
	return r
}
