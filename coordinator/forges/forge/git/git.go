// Package git implements forge.Forge for any git server, with the git binary and a
// cache of bare repositories. It has no webhooks, so the caller polls Refs.
//
// git runs with the configured credentials only: it reads neither the git
// configuration of the coordinator's host, nor its .netrc, SSH keys or SSH agent.
package git

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/check"
)

// listTimeout bounds a poll, so that a server that hangs does not delay the next.
const listTimeout = time.Minute

type client struct {
	cfg forge.Config
	// scope is cfg.URL, or nil.
	scope *address
	// only is set for a client of ForCopy.
	only localCopy
}

// New returns a forge whose repositories are named by their clone URLs. It creates
// cfg.CacheDir, and sends no request.
func New(cfg forge.Config) (forge.PlainGit, error) {
	switch {
	case cfg.CacheDir == "":
		return nil, fmt.Errorf("%w: plain git needs a cache directory", forge.ErrInvalid)
	case cfg.SSHKey != "" && strings.TrimSpace(cfg.KnownHosts) == "":
		return nil, fmt.Errorf("%w: an SSH key needs known hosts; ssh-keyscan HOST prints them", forge.ErrInvalid)
	case strings.ContainsAny(cfg.Username+cfg.Token, "\x00\r\n"):
		return nil, fmt.Errorf("%w: the user name and the token must be one line each", forge.ErrInvalid)
	}
	c := &client{cfg: cfg}
	if cfg.URL != "" {
		scope, err := parseAddress(cfg.URL)
		if err != nil {
			return nil, err
		}
		c.scope = &scope
	}
	var err error
	if c.cfg.CacheDir, err = filepath.Abs(cfg.CacheDir); err == nil {
		err = os.MkdirAll(c.cfg.CacheDir, 0o700)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: cannot create the git cache: %w", forge.ErrUnavailable, err)
	}
	sweep(c.cfg.CacheDir)
	return c, nil
}

// address checks that this client may read repo.
func (c *client) address(repo string) (address, error) {
	a, err := parseAddress(repo)
	switch {
	case err != nil:
	case a.protocol == "file" && !c.cfg.AllowLocal:
		err = fmt.Errorf("%w: a local path is accepted only under `slipway dev`; use an HTTPS or SSH URL", forge.ErrDenied)
	case c.scope != nil && !c.scope.contains(a):
		err = fmt.Errorf("%w: %s is not below this forge's URL, %s", forge.ErrDenied, repo, c.cfg.URL)
	case a.protocol == "ssh" && c.cfg.SSHKey == "":
		err = fmt.Errorf("%w: an SSH URL needs an SSH key and known hosts", forge.ErrDenied)
	}
	return a, err
}

// credentials returns the configured credentials that suit a's protocol.
func (c *client) credentials(a address) forge.Credentials {
	switch {
	case a.protocol == "ssh":
		return forge.Credentials{SSHKey: c.cfg.SSHKey, KnownHosts: c.cfg.KnownHosts}
	case strings.HasPrefix(a.protocol, "http") && c.cfg.Token != "":
		return forge.Credentials{Username: cmp.Or(c.cfg.Username, "git"), Password: c.cfg.Token}
	}
	return forge.Credentials{}
}

func (c *client) CloneCredentials(_ context.Context, repo string) (forge.Credentials, error) {
	a, err := c.address(repo)
	if err != nil {
		return forge.Credentials{}, err
	}
	return c.credentials(a), nil
}

// advertisement is the output of git ls-remote.
type advertisement struct {
	// head is the ref that HEAD points to.
	head string
	// commits has annotated tags resolved.
	commits map[string]string
}

func parseAdvertisement(out string) advertisement {
	ad := advertisement{commits: map[string]string{}}
	for line := range strings.SplitSeq(out, "\n") {
		value, name, _ := strings.Cut(line, "\t")
		name, peeled := strings.CutSuffix(name, "^{}")
		if target, ok := strings.CutPrefix(value, "ref: "); ok && name == "HEAD" && forge.IsRef(target) {
			ad.head = target
		} else if forge.IsRef(name) && forge.IsCommit(value) && (peeled || ad.commits[name] == "") {
			ad.commits[name] = value
		}
	}
	return ad
}

func (c *client) list(ctx context.Context, repo string, options []string, patterns ...string) (advertisement, error) {
	a, err := c.address(repo)
	if err != nil {
		return advertisement{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	out, err := c.remote(ctx, a, "", slices.Concat([]string{"ls-remote"}, options, []string{"--", repo}, patterns)...)
	return parseAdvertisement(string(out)), err
}

func (c *client) Repository(ctx context.Context, repo string) (forge.Repository, error) {
	const master = forge.BranchPrefix + "master"
	ad, err := c.list(ctx, repo, []string{"--symref"}, "HEAD", master)
	if err != nil {
		return forge.Repository{}, err
	}
	// HEAD is not advertised if its branch does not exist, as after `git init --bare`
	// and a push of main.
	branch, ok := strings.CutPrefix(ad.head, forge.BranchPrefix)
	if !ok {
		if branch = "main"; ad.commits[master] != "" {
			branch = "master"
		}
	}
	credentials, err := c.CloneCredentials(ctx, repo)
	return forge.Repository{Name: repo, DefaultBranch: branch, CloneURL: repo, Private: credentials != forge.Credentials{}}, err
}

func (c *client) Refs(ctx context.Context, repo string) ([]forge.Ref, error) {
	ad, err := c.list(ctx, repo, []string{"--heads", "--tags"})
	var refs []forge.Ref
	for _, name := range slices.Sorted(maps.Keys(ad.commits)) {
		refs = append(refs, forge.Ref{Name: name, Commit: ad.commits[name]})
	}
	return refs, err
}

func (c *client) Commit(ctx context.Context, repo, rev string) (forge.Commit, error) {
	if err := check.Revision(rev); err != nil {
		return forge.Commit{}, err
	}
	sha := rev
	if !forge.IsCommit(rev) {
		ad, err := c.list(ctx, repo, nil, rev, rev+"^{}")
		if err != nil {
			return forge.Commit{}, err
		}
		if sha = ad.commits[rev]; sha == "" {
			return forge.Commit{}, fmt.Errorf("%s of %s: %w", rev, repo, forge.ErrNotFound)
		}
	}
	dir, err := c.withCommit(ctx, repo, sha)
	if err != nil {
		return forge.Commit{}, err
	}
	out, err := c.local(ctx, dir, "log", "-1", "--format=%H%x00%ct%x00%an%x00%B", sha, "--")
	if err != nil {
		return forge.Commit{}, err
	}
	fields := strings.SplitN(string(out), "\x00", 4)
	if len(fields) < 4 {
		return forge.Commit{}, fmt.Errorf("commit %s: %w", sha, forge.ErrNotFound) // a tag of a file
	}
	seconds, _ := strconv.ParseInt(fields[1], 10, 64) // git leaves a malformed date empty
	return forge.Commit{SHA: fields[0], Time: time.Unix(seconds, 0), Author: fields[2], Message: strings.TrimSpace(fields[3])}, nil
}

type blob struct {
	forge.File
	sha string
}

// parseTree returns the regular files in the output of git ls-tree -z --long.
func parseTree(out string) []blob {
	var blobs []blob
	for entry := range strings.SplitSeq(out, "\x00") {
		info, path, _ := strings.Cut(entry, "\t")
		fields := strings.Fields(info)
		if len(fields) != 4 || !check.Regular(fields[0]) || !forge.IsCommit(fields[2]) {
			continue
		}
		if size, err := strconv.ParseUint(fields[3], 10, 63); err == nil {
			blobs = append(blobs, blob{forge.File{Path: path, Size: int64(size)}, fields[2]})
		}
	}
	return blobs
}

// blobs lists the file at path or, with the suffix "/", the files in it.
func (c *client) blobs(ctx context.Context, repo, commit, path, suffix string) (dir string, _ []blob, err error) {
	if path, err = check.Path(path); err != nil {
		return "", nil, err
	}
	if dir, err = c.withCommit(ctx, repo, commit); err != nil {
		return "", nil, err
	}
	args := []string{"ls-tree", "-z", "--long", commit, "--"}
	if path != "" {
		args = append(args, path+suffix)
	}
	out, err := c.local(ctx, dir, args...)
	return dir, parseTree(string(out)), err
}

func (c *client) ListFiles(ctx context.Context, repo, commit, dir string) ([]forge.File, error) {
	_, blobs, err := c.blobs(ctx, repo, commit, dir, "/")
	var files []forge.File
	for _, b := range blobs {
		files = append(files, b.File)
	}
	return files, err
}

func (c *client) ReadFile(ctx context.Context, repo, commit, path string, limit int64) ([]byte, error) {
	dir, blobs, err := c.blobs(ctx, repo, commit, path, "")
	if err != nil {
		return nil, err
	}
	if len(blobs) == 0 || blobs[0].Path != path {
		return nil, fmt.Errorf("file %s: %w", path, forge.ErrNotFound)
	}
	if err := check.Size(path, blobs[0].Size, limit); err != nil {
		return nil, err
	}
	return c.local(ctx, dir, "cat-file", "blob", blobs[0].sha)
}

func (c *client) Changes(ctx context.Context, repo, base, head string) (forge.Changes, error) {
	if err := check.Commits(base, head); err != nil {
		return forge.Changes{}, err
	}
	dir, err := c.withCommit(ctx, repo, head)
	if err != nil {
		return forge.Changes{}, err
	}
	var out []byte
	if _, err = c.withCommit(ctx, repo, base); err == nil {
		out, err = c.local(ctx, dir, "diff-tree", "-r", "-z", "--name-only", "--no-renames", base, head, "--")
	}
	if errors.Is(err, forge.ErrNotFound) || errors.Is(err, forge.ErrTooLarge) {
		return forge.Changes{Incomplete: true}, nil // the server may have pruned base after a force push
	}
	paths := strings.FieldsFunc(string(out), func(r rune) bool { return r == 0 })
	slices.Sort(paths)
	return forge.Changes{Paths: paths}, err
}
