package actions

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/github/actions-lockfile/go/pkg/lockfile"
	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
)

// LockPath is where a repository keeps the lock file that `gh actions-lock` writes.
//
// As on GitHub, the file applies only to the workflows that it lists, and a reusable workflow follows
// its own entry in its own repository's file. One run can therefore use several commits for one tag.
const LockPath = lockfile.Path

const relockHint = "run `gh actions-lock` and commit the result"

// ErrNoFile matches the error of a Reader for a file that does not exist. Only this error means that a
// repository has no lock file. Any other makes the workflow invalid, so that it never runs unlocked.
var ErrNoFile = errors.New("the file does not exist")

// NoFile returns an error with the text of err that matches ErrNoFile.
func NoFile(err error) error { return noFileError{err} }

type noFileError struct{ error }

// Unwrap returns the original error and ErrNoFile.
func (e noFileError) Unwrap() []error { return []error{e.error, ErrNoFile} }

// LockPathOf returns the path of the lock file for a workflow file. A project in a subdirectory has its own.
func LockPathOf(file string) string {
	file = path.Clean(strings.ReplaceAll(file, `\`, "/"))
	if !InDirectory(file) || !fs.ValidPath(file) {
		return LockPath
	}
	return path.Join(file, "../../..", LockPath)
}

// lock has the commits that a lock file records for one workflow file, by lockKey. It is nil for a file that is not locked.
type lock map[string]string

func lockKey(repo, ref string) string { return strings.ToLower(repo) + "@" + ref }

// sharedLock is the key of a lock in ci.ActionsFile.Shared.
const sharedLock = "lock"

func storedLock(file *ci.ActionsFile) (lock, error) {
	var shared struct{ Lock lock }
	err := json.Unmarshal([]byte(cmp.Or(file.Shared, "{}")), &shared)
	return shared.Lock, err
}

// lockFile is a valid lock file.
type lockFile struct {
	lockfile.File
	// lineOffset turns a line of the file into the Line of a node.
	lineOffset int
}

func (f *lockFile) position(line, column int) *yaml.Node {
	return &yaml.Node{Line: f.lineOffset + max(line, 1), Column: max(column, 1)}
}

// readLock returns a lock file, or nil if it is absent or invalid. A failure to read it is reported at the node.
func (c *compiler) readLock(ref Ref, at *yaml.Node) *lockFile {
	text, _, err := c.readPinned(ref)
	noRepository := ref.Repo == "" && errors.Is(err, ErrUnavailable)
	if noRepository || errors.Is(err, ErrNoFile) {
		return nil
	}
	if err != nil {
		c.Errorf(at, codeInclude, "", "cannot read %s: %v", ref, err)
		return nil
	}
	if len(bytes.Trim(text, "\ufeff \t\r\n")) == 0 {
		text = []byte("{}") // Load would call it an empty workflow
	}
	root := c.Load(ref.String(), text)
	if root == nil {
		return nil
	}
	file := &lockFile{lineOffset: root.Line - c.Line(root)}
	file.File, err = lockfile.Parse(text)
	if err == nil {
		return file
	}
	problem, ok := errors.AsType[*lockfile.ParseError](err)
	if !ok {
		problem = &lockfile.ParseError{Msg: err.Error()}
	}
	hint := "restore the file, or " + relockHint
	if errors.Is(err, lockfile.ErrFutureVersion) {
		hint = "upgrade Slipway"
	}
	message := ci.Cut(strings.Join(strings.Fields(problem.Msg), " "), 400)
	c.Errorf(file.position(problem.Line, problem.Column), codeValue, hint, "invalid lock file: %s", message)
	return nil
}

var lockedDigest = lazyregexp.New(`^(?:sha1-([0-9a-f]{40})|sha256-([0-9a-f]{64}))$`)

// lockOf returns the commits of a workflow file's actions at any depth, or nil if no lock file lists the workflow.
func (c *compiler) lockOf(f *sourceFile, root *yaml.Node) lock {
	ref := f.ref
	ref.Path = f.lockPath
	file, known := c.locks[ref]
	if !known {
		file = c.readLock(ref, root)
		c.locks[ref] = file
	}
	if file == nil {
		return nil
	}
	direct, listed := file.LookupWorkflow(f.ref.Path)
	if !listed {
		return nil
	}
	commits := lock{}
	for keys := slices.Clone(direct); len(keys) > 0; keys = keys[1:] {
		key := keys[0]
		if commits[key] != "" {
			continue
		}
		dependency := file.Dependencies[key]
		digest := lockedDigest.FindStringSubmatch(strings.ToLower(dependency.Commit))
		if digest == nil {
			line, column, _ := file.KeyPosition("workflows", f.ref.Path)
			c.Errorf(file.position(line, column), codeMissing, relockHint, "invalid lock file: dependencies has no commit for %s", brief(key))
			return nil
		}
		commits[key] = cmp.Or(digest[1], digest[2])
		keys = append(keys, dependency.Uses...)
	}
	return commits
}

// checkLocked reports a step of a locked file whose action has no commit in the lock file.
func (c *compiler) checkLocked(f *sourceFile, uses *yaml.Node) {
	if f.lock == nil || uses == nil {
		return
	}
	text := strings.TrimSpace(uses.Value)
	parts := remoteAction.FindStringSubmatch(text)
	if parts == nil || strings.HasPrefix(text, "./") {
		return
	}
	repo, ref := strings.TrimSuffix(parts[1], ".git"), parts[3]
	if f.lock[lockKey(repo, ref)] == "" {
		c.Errorf(uses, codeMissing, relockHint, "%s has no commit of %s for this workflow", f.lockPath, brief(repo+"@"+ref))
	}
}

// LockedAction returns the commit that a job must use for repo at ref, with the ref that the commit was taken from.
// Commit is empty if the job's file leaves the choice to the run. It is an error if a locked file lacks the action.
func LockedAction(w *ci.ActionsWorkflow, step *ci.ActionsStep, repo, ref string) (ci.ActionPin, error) {
	pin := ci.ActionPin{Repo: repo, Ref: ref}
	_, file := jobsOn(w, step.Path)
	if file == nil {
		return pin, nil
	}
	own, remote := parseRemote(file.Path)
	if remote && ref == file.Commit && strings.EqualFold(repo, own.Repo) { // see selfRef
		pin.Ref, pin.Commit = own.Ref, file.Commit
		return pin, nil
	}
	commits, err := storedLock(file)
	if err != nil {
		return pin, ci.Errorf(ci.Internal, "cannot decode the locked commits of %s: %w", file.Path, err)
	}
	pin.Commit = commits[lockKey(repo, ref)]
	if commits != nil && pin.Commit == "" {
		return pin, ci.Errorf(ci.Invalid, "%s has no commit of %s for %s; %s. The lock file covers the actions that a $/PATH action uses, "+
			"but not those of a ./PATH action", LockPath, brief(repo+"@"+ref), file.Path, relockHint)
	}
	return pin, nil
}

// selfRef returns the ref by which a job of another repository's file fetches its $/PATH actions.
// That is the file's commit if a lock file can give the ref of the call another meaning.
func selfRef(r *ci.Run, file *ci.ActionsFile, called Ref) string {
	commits, err := storedLock(file)
	ambiguous := slices.ContainsFunc(r.Actions.Pins, func(p ci.ActionPin) bool {
		return lockKey(p.Repo, p.Ref) == lockKey(called.Repo, called.Ref) && p.Commit != file.Commit
	})
	if err != nil || commits != nil || ambiguous {
		return file.Commit
	}
	return called.Ref
}
