// Package actions compiles GitHub Actions workflows into ordinary ones, and decides what their jobs do
// before they reach an agent: conditions, matrices, runners, concurrency groups and reusable workflows.
//
// Parse reads the files. Bind prepares a new run. An Evaluator answers the engine's questions about
// a run, and Task builds what an agent needs for one job. All of it is pure.
package actions

import (
	"bytes"
	"errors"
	"io/fs"
	"path"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

// The limits of a workflow, beside those of package spec. The first three are GitHub's.
const (
	MaxCombinations = 256
	MaxNesting      = 10 // workflows that call each other, the first included
	MaxCalledFiles  = 50

	maxProduct     = 10_000   // combinations before exclude
	maxCombination = 16 << 10 // bytes of one combination as JSON
	maxMatrices    = 4 << 20  // bytes of the combinations of all steps
	maxNeeds       = 100_000  // dependencies between steps
	maxText        = 4 << 20  // bytes of the values of all files, with their aliases written out
	maxNames       = 200      // secrets that a job reads or passes by name
	maxGroup       = 400      // bytes of a concurrency group
)

// Ref names a reusable workflow. Repo and Ref are empty for a file at the workflow's own commit.
type Ref struct {
	Repo, Ref string
	// Path is relative to the root of the repository.
	Path string
	// Locked is the commit that the caller's lock file records for Repo at Ref, if it records one.
	Locked string `json:",omitempty"`
}

// String returns PATH or OWNER/REPO/PATH@REF.
func (r Ref) String() string {
	if r.Repo == "" {
		return r.Path
	}
	return r.Repo + "/" + r.Path + "@" + r.Ref
}

// Reader reads a reusable workflow or a lock file. For another repository it also returns the commit, which is
// Ref.Locked or else the one that Ref.Ref names. Its error for a file that does not exist must match ErrNoFile.
type Reader func(Ref) (text []byte, commit string, err error)

// Parse reads a workflow file of either language. It returns a workflow exactly when no problem is an error.
// If read is nil, the files of the workflow's own repository come from opt.Include, and no others can be called.
func Parse(src []byte, opt spec.Options, read Reader) (*ci.Workflow, spec.Problems) {
	if !Is(opt.File, src) {
		return spec.Parse(src, opt)
	}
	if read == nil {
		read = FromIncludes(opt.Include, nil)
	}
	var w *ci.Workflow
	problems := spec.ReadDocument(src, opt.File, func(d *spec.Document, root *yaml.Node) {
		w = newCompiler(d, read).compile(opt.File, root)
	})
	if len(problems.Errors()) > 0 {
		return nil, problems
	}
	return w, problems
}

// FromIncludes returns a Reader that reads local files like a native workflow's includes, and others with remote.
// Both may be nil.
func FromIncludes(local spec.IncludeFunc, remote Reader) Reader {
	return func(ref Ref) ([]byte, string, error) {
		switch {
		case ref.Repo == "" && local != nil:
			text, err := local(spec.Include{File: "/" + ref.Path})
			if errors.Is(err, fs.ErrNotExist) {
				err = NoFile(err)
			}
			return text, "", err
		case ref.Repo != "" && remote != nil:
			return remote(ref)
		}
		return nil, "", ErrUnavailable
	}
}

// ErrUnavailable is the error of a Reader that has no access to a file's repository.
var ErrUnavailable = ci.Errorf(ci.Unsupported, "its repository cannot be read from here")

// Directories are where a repository keeps its GitHub Actions workflows.
var Directories = ci.ActionsDirs()

var (
	jobsKey   = regexp.MustCompile(`(?m)^(\x{feff})?["']?jobs["']?[ \t]*:`)
	runsOnKey = regexp.MustCompile(`(?m)^[ \t]+runs-on[ \t]*:`)
)

// InDirectory reports whether a path names a file in one of the Directories.
func InDirectory(file string) bool { return directoryOf(file) != "" }

func directoryOf(file string) string {
	for _, known := range Directories {
		if strings.HasSuffix("/"+path.Dir(strings.ReplaceAll(file, `\`, "/")), "/"+known) {
			return known
		}
	}
	return ""
}

// Is reports whether a file is a GitHub Actions workflow, by its directory or else by its keys.
func Is(file string, src []byte) bool {
	if InDirectory(file) {
		return true
	}
	if !bytes.Contains(src, []byte("jobs")) && !bytes.Contains(src, []byte("runs-on")) || len(src) > spec.MaxBytes {
		return false
	}
	// A service file can have jobs too, but it has no on.
	runsOn := runsOnKey.Match(src)
	is := runsOn && jobsKey.Match(src)
	// An invalid file keeps the guess, and its parser reports the problems.
	_ = spec.ReadDocument(src, file, func(d *spec.Document, root *yaml.Node) {
		has := map[string]bool{}
		for _, pair := range d.Pairs(root, "") {
			has[pair.Key.Value] = true
		}
		is = !has["steps"] && !has["templates"] && (has["jobs"] && (runsOn || has["on"]) || runsOn && has["on"])
	})
	return is
}
