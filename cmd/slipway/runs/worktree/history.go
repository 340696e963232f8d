package worktree

import (
	"archive/tar"
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/sourcearchive"
)

// MaxHistory is the size in bytes of the largest history that is uploaded in full.
const MaxHistory = 64 << 20

// History is a temporary .git directory like that of a fresh clone, whose HEAD has the files of the work tree.
// It has none of the user's configuration, hooks, stashes or other local branches.
type History struct {
	// Commit is that HEAD: the tree's own commit, or a new one that adds the local changes to it.
	Commit string
	// Truncated says why the ancestors of the tree's commit are missing, or is empty.
	Truncated string

	dir string
}

// HistoryOptions describe a History.
type HistoryOptions struct {
	// Submodules makes the files of the checked-out submodules part of the commit.
	Submodules bool
	// Limit is the size in bytes of the largest history that is included.
	Limit int64
	// PullRequest, unless it is nil, gives the history the refs of a pull request, and always a new commit.
	PullRequest *Base
}

// Base is the branch that a pull request is for. Commit is empty if that branch has none.
type Base struct{ Branch, Commit string }

// History builds the .git directory that is uploaded with the work tree. The caller must Close it.
func (t *Tree) History(ctx context.Context, opt HistoryOptions) (_ *History, err error) {
	dir, err := os.MkdirTemp("", "slipway-history-")
	if err != nil {
		return nil, err
	}
	h := &History{dir: dir}
	defer func() {
		if err != nil {
			h.Close()
		}
	}()
	config, format := "[core]\n\trepositoryformatversion = 0\n", "sha1"
	if len(t.SHA) == 64 {
		config, format = "[core]\n\trepositoryformatversion = 1\n[extensions]\n\tobjectformat = sha256\n", "sha256"
	}
	_, err = h.git(ctx, "", "init", "--quiet", "--template=", "--object-format="+format)
	if err == nil && t.SHA != "" {
		err = h.fetch(ctx, t, opt)
	}
	if err == nil {
		err = h.commit(ctx, t, opt)
	}
	if err == nil {
		err = h.name(ctx, t, opt)
	}
	if err != nil {
		return nil, err
	}
	origin := t.Origin(ctx)
	if origin != "" {
		config += "[remote \"origin\"]\n\turl = \"" + quoteConfig.Replace(origin) + "\"\n\tfetch = +refs/heads/*:refs/remotes/origin/*\n"
	}
	// What git init wrote describes this machine's file system, not the agent's.
	return h, os.WriteFile(filepath.Join(dir, ".git", "config"), []byte(config), 0o600)
}

var quoteConfig = strings.NewReplacer(`\`, `\\`, `"`, `\"`)

// fetchedRef holds the tree's commit until the history has its final refs.
const fetchedRef = "refs/heads/slipway-upload"

// fetch copies the tree's commit with its ancestors, the tags and the origin's branches, or else that commit alone.
func (h *History) fetch(ctx context.Context, t *Tree, opt HistoryOptions) error {
	out, _ := Git(ctx, t.Root, "rev-list", "--disk-usage", "--objects", "--tags", "--remotes=origin", t.SHA) // since git 2.31
	size, _ := strconv.ParseInt(out, 10, 64)
	// One thread makes the pack reproducible, so an unchanged tree is uploaded once.
	fetch := []string{
		"-c", "fetch.unpackLimit=1", "-c", "gc.auto=0", "-c", "maintenance.auto=false",
		"fetch", "--quiet", "--update-head-ok", "--update-shallow", "--no-recurse-submodules",
		"--upload-pack=git -c pack.threads=1 upload-pack",
	}
	own := []string{"--", t.Root, t.SHA + ":" + fetchedRef}
	if opt.PullRequest != nil && opt.PullRequest.Commit != "" {
		own = append(own, opt.PullRequest.Commit+":"+fetchedRef+"-base")
	}
	h.Truncated = fmt.Sprintf("the git history exceeds %d MiB", opt.Limit>>20)
	if size <= opt.Limit {
		_, err := h.git(ctx, "", slices.Concat(fetch, own, []string{"refs/tags/*:refs/tags/*", "refs/remotes/origin/*:refs/remotes/origin/*"})...)
		if err == nil {
			h.Truncated = ""
			return nil
		}
		h.Truncated = "the git history is incomplete, as in a partial clone"
	}
	_, err := h.git(ctx, "", slices.Concat(fetch, []string{"--depth=1"}, own)...)
	return err
}

// commit sets Commit. The same files on the same parent give the same ID.
func (h *History) commit(ctx context.Context, t *Tree, opt HistoryOptions) error {
	tree, err := h.writeTree(ctx, t, opt.Submodules)
	if err != nil {
		return err
	}
	parentTree, date := "", "946684800"
	text := "tree " + tree + "\n"
	if t.SHA != "" {
		text += "parent " + t.SHA + "\n"
		out, err := h.git(ctx, "", "log", "-1", "--format=%T %ct", t.SHA)
		if err != nil {
			return err
		}
		parentTree, date, _ = strings.Cut(out, " ")
	}
	if tree == parentTree && opt.PullRequest == nil {
		h.Commit = t.SHA
		return nil
	}
	// The message passes the usual checks of a pull request's commits.
	text += fmt.Sprintf("author %[1]s\ncommitter %[1]s\n\nchore: add the local changes\n", "Slipway <slipway@localhost> "+date+" +0000")
	h.Commit, err = h.git(ctx, text, "hash-object", "-t", "commit", "-w", "--stdin")
	return err
}

// writeTree stores the files as they are on disk, so that jobs which fetch the commit see what other steps unpack.
func (h *History) writeTree(ctx context.Context, t *Tree, submodules bool) (string, error) {
	files, err := t.Files(ctx, submodules)
	if err != nil {
		return "", err
	}
	var tracked string
	if t.SHA != "" {
		_, err = h.git(ctx, "", "read-tree", t.SHA) // it has the submodules that are not checked out
		if err == nil {
			tracked, err = h.git(ctx, "", "ls-files", "-z")
		}
		if err != nil {
			return "", err
		}
	}
	listed, parents := map[string]bool{}, map[string]bool{}
	for _, name := range files {
		listed[name] = true
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
			parents[dir] = true
		}
	}
	// A name that has files below it is a submodule whose files are uploaded, or a file that has become a directory.
	var gone, present strings.Builder
	for _, name := range slices.Concat(strings.Split(tracked, "\x00"), files) {
		if name == "" || strings.HasSuffix(name, "/") { // another repository in the tree arrives empty
			continue
		}
		if !listed[name] || parents[name] {
			gone.WriteString(name + "\x00")
		}
	}
	for _, name := range files {
		if !parents[name] && !strings.HasSuffix(name, "/") {
			present.WriteString(name + "\x00")
		}
	}
	if gone.Len() > 0 {
		_, err = h.git(ctx, gone.String(), "update-index", "--force-remove", "-z", "--stdin")
	}
	if err == nil {
		_, err = h.git(ctx, present.String(), "-C", t.Root, "--git-dir", filepath.Join(h.dir, ".git"), "--work-tree", ".",
			"update-index", "--add", "--remove", "--replace", "-z", "--stdin")
	}
	if err != nil {
		return "", err
	}
	return h.git(ctx, "", "write-tree")
}

// name gives Commit its branch, and leaves all objects in packs and all refs in one file.
func (h *History) name(ctx context.Context, t *Tree, opt HistoryOptions) error {
	branch := t.Branch
	updates := "delete " + fetchedRef + "\ndelete " + fetchedRef + "-base\n"
	if base := opt.PullRequest; base != nil {
		branch = ci.TryBranch
		updates += fmt.Sprintf("update %[1]s %[2]s\nupdate refs/pull/0/merge %[2]s\n", ci.PullRef(0), h.Commit)
		if base.Commit != "" {
			updates += fmt.Sprintf("update refs/remotes/origin/%s %s\n", base.Branch, base.Commit)
		}
	}
	head := h.Commit
	if branch != "" {
		head = "ref: refs/heads/" + branch
		updates += fmt.Sprintf("update refs/heads/%s %s\n", branch, h.Commit)
	}
	_, err := h.git(ctx, updates, "update-ref", "--stdin")
	if err == nil {
		err = os.WriteFile(filepath.Join(h.dir, ".git", "HEAD"), []byte(head+"\n"), 0o600)
	}
	if err == nil { // the next index has no times or inodes of this machine
		err = os.RemoveAll(filepath.Join(h.dir, ".git", "index"))
	}
	for _, args := range [][]string{{"pack-refs", "--all"}, {"read-tree", "HEAD"}, {"-c", "pack.threads=1", "repack", "-d", "-n", "-q"}} {
		if err == nil {
			_, err = h.git(ctx, "", args...)
		}
	}
	return err
}

// git runs without the user's configuration, and without the variables with which a
// hook points git at the user's repository.
func (h *History) git(ctx context.Context, input string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "git", args...)
	cmd.Dir = h.dir
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "GIT_") && !strings.HasPrefix(v, "GIT_EXEC_PATH=") })
	cmd.Env = append(cmd.Env, "LC_ALL=C", "GIT_CONFIG_NOSYSTEM=1", "GIT_CONFIG_GLOBAL="+os.DevNull, "GIT_DEFAULT_REF_FORMAT=files")
	var problems strings.Builder
	cmd.Stdin, cmd.Stderr = strings.NewReader(input), &problems
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git: %s: %w", strings.TrimSpace(problems.String()), err)
	}
	return strings.TrimSuffix(string(out), "\n"), nil
}

// Close deletes the directory.
func (h *History) Close() { _ = os.RemoveAll(h.dir) }

// pack adds the directory to an archive, without the files that record times or local paths.
func (h *History) pack(out *tar.Writer) error {
	return fs.WalkDir(os.DirFS(h.dir), ".git", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case path == ".git/logs":
			return fs.SkipDir
		case path == ".git/FETCH_HEAD":
			return nil
		case d.IsDir():
			header := &tar.Header{Name: path, Typeflag: tar.TypeDir, Mode: 0o755, Format: tar.FormatPAX}
			if path == ".git" {
				header.PAXRecords = map[string]string{sourcearchive.CommitRecord: h.Commit}
			}
			return out.WriteHeader(header)
		}
		return packFile(out, h.dir, path, map[string]bool{})
	})
}
