package worktree

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

// Includes reads the files that one workflow includes, and keeps them for a request.
type Includes struct {
	// Files holds the text of each file read so far, by spec.Include.String.
	Files map[string]string
	// Failed reports that a file could not be read.
	Failed bool
	// Fetching, if set, is called before another repository is fetched.
	Fetching func(repo, ref string)
	// Repository, if set, lists the files that path filters are checked against.
	Repository spec.FileLister

	// Workflow is the result of Parse, or nil. Local lists the included files of its own repository, from the root.
	Workflow *ci.Workflow
	Local    []string

	root, dir string            // the repository, and the directory in it that holds .slipway
	commit    string            // empty reads the work tree
	fetched   map[string]string // REPO@REF to a temporary repository
	lock      string            // the workflow's lock file from the root, if the workflow's name may not start there
}

// IncludesOfFile reads local includes from the disk, for the workflow at a path or "-".
// Outside of git, the directory that holds .slipway or .github, or else the file, is the root.
func IncludesOfFile(ctx context.Context, file string) *Includes {
	dir, _ := filepath.Abs(filepath.Dir(file)) // on an error, reading reports the cause
	inProject := filepath.Base(dir) == ".slipway"
	if inProject {
		dir = filepath.Dir(dir)
	} else if actions.InDirectory(filepath.Join(dir, "file")) {
		dir = filepath.Dir(filepath.Dir(dir))
	}
	in := &Includes{root: dir, lock: actions.LockPath}
	if out, err := Git(ctx, dir, "rev-parse", "--show-toplevel", "--show-prefix"); err == nil {
		root, prefix, _ := strings.Cut(out, "\n")
		if in.root = root; inProject {
			in.dir = prefix
		}
		in.lock = prefix + in.lock
	}
	return in
}

// Includes reads local includes from the tree's commit, or from the work tree if local is set.
func (t *Tree) Includes(local bool) *Includes {
	if local {
		return &Includes{dir: t.project, root: t.Root}
	}
	return &Includes{dir: t.project, root: t.Root, commit: t.SHA}
}

// Parse parses a workflow with its includes.
func (in *Includes) Parse(ctx context.Context, file string, text []byte) spec.Problems {
	in.Files, in.fetched = map[string]string{}, map[string]string{}
	include := spec.IncludeFunc(func(f spec.Include) ([]byte, error) {
		isLock := isLockOf(file, f)
		if f.Repo == "" && !isLock {
			in.Local = append(in.Local, f.Path(in.dir))
		}
		src, err := in.readFor(ctx, file, f)
		if isLock && errors.Is(err, actions.ErrNoFile) {
			return nil, err
		}
		if in.Failed = in.Failed || err != nil; err == nil {
			in.Files[f.String()] = string(src)
		}
		return src, err
	})
	var problems spec.Problems
	in.Workflow, problems = actions.Parse(text, spec.Options{File: file, Files: in.Repository, Include: include}, nil)
	for i := range problems {
		if problems[i].Code == actions.CodeUnread { // only the server knows where other repositories' workflows come from
			problems[i].Severity = spec.Warning
		}
	}
	for _, dir := range in.fetched {
		_ = os.RemoveAll(dir) // temporary
	}
	return problems
}

// isLockOf reports whether f is the lock file of a workflow, or of the local workflows that it calls.
func isLockOf(workflow string, f spec.Include) bool {
	return f.Repo == "" && (f.File == "/"+actions.LockPathOf(workflow) || f.File == "/"+actions.LockPath)
}

// readFor reads an included file or a lock file of a workflow.
func (in *Includes) readFor(ctx context.Context, workflow string, f spec.Include) ([]byte, error) {
	if !isLockOf(workflow, f) {
		return in.read(ctx, f)
	}
	if in.lock != "" && f.File == "/"+actions.LockPathOf(workflow) {
		f.File = "/" + in.lock
	}
	if in.commit != "" {
		// Reading a blob cannot tell an absent file from a failure of git.
		entry, err := Git(ctx, in.root, "ls-tree", in.commit, "--", f.Path(in.dir))
		if err != nil {
			return nil, err
		}
		if entry == "" {
			return nil, actions.ErrNoFile
		}
	}
	return in.read(ctx, f)
}

func (in *Includes) read(ctx context.Context, f spec.Include) ([]byte, error) {
	path := f.Path(in.dir)
	if f.Repo != "" {
		dir, err := in.fetch(ctx, f)
		if err != nil {
			return nil, err
		}
		return blob(ctx, dir, "FETCH_HEAD", path, "there is no such file at "+f.Ref)
	}
	if in.commit != "" {
		return blob(ctx, in.root, in.commit, path, "there is no such file in commit "+in.commit[:12]+"; commit it, or use --local")
	}
	file, err := os.OpenInRoot(in.root, filepath.FromSlash(path)) // links cannot lead outside
	if errors.Is(err, fs.ErrNotExist) {
		return nil, actions.NoFile(fmt.Errorf("there is no file %s", filepath.Join(in.root, path)))
	} else if err != nil {
		return nil, err
	}
	defer file.Close()
	return io.ReadAll(io.LimitReader(file, spec.MaxBytes+1))
}

func blob(ctx context.Context, dir, commit, path, missing string) ([]byte, error) {
	text, err := Git(ctx, dir, "cat-file", "blob", commit+":"+path)
	if err != nil {
		return nil, errors.Join(errors.New(missing), ctx.Err())
	}
	return []byte(text + "\n"), nil
}

// fetch fetches one revision of another repository with the user's own git credentials.
func (in *Includes) fetch(ctx context.Context, f spec.Include) (string, error) {
	key := f.Repo + "@" + f.Ref
	if dir := in.fetched[key]; dir != "" {
		return dir, nil
	}
	if in.Fetching != nil {
		in.Fetching(f.Repo, f.Ref)
	}
	dir, err := os.MkdirTemp("", "slipway-include-")
	if err != nil {
		return "", err
	}
	format := "sha1"
	if len(f.Revision()) == 64 && f.Revision() == f.Ref {
		format = "sha256"
	}
	if _, err = Git(ctx, dir, "init", "--quiet", "--bare", "--object-format="+format); err == nil {
		// The workflow chooses the URL, so git must not run a remote helper for it.
		_, err = Git(ctx, dir, "--git-dir=.", "-c", "protocol.allow=never", "-c", "protocol.https.allow=always", "-c", "protocol.http.allow=always",
			"-c", "protocol.ssh.allow=always", "-c", "protocol.file.allow=always", "fetch", "--quiet", "--depth=1", "--no-tags", "--", f.URL(), f.Revision())
	}
	if err != nil {
		_ = os.RemoveAll(dir) // temporary
		if strings.Contains(err.Error(), "couldn't find remote ref") {
			return "", fmt.Errorf("the repository has no tag %s; ref must be a tag or a full commit ID", f.Ref)
		}
		return "", errors.New(strings.Join(strings.Fields(err.Error()), " "))
	}
	in.fetched[key] = dir
	return dir, nil
}

// Predict returns the forecast for a GitHub Actions workflow, with the local workflows that it calls.
func (in *Includes) Predict(ctx context.Context, file string, text []byte, ignored ...string) *actions.Forecast {
	include := spec.IncludeFunc(func(f spec.Include) ([]byte, error) { return in.readFor(ctx, file, f) })
	return actions.Predict(text, spec.Options{File: file, Include: include}, ignored...)
}
