// Package fileset finds the files of a workspace that a workflow's patterns name. Artifacts
// and hash() both use it, so that a pattern has one meaning.
package fileset

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/bmatcuk/doublestar/v4"

	"github.com/slipway-ci/slipway/shared/base/glob"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// MaxFiles is the maximum number of files that one call of Find selects.
	MaxFiles = 1_000_000
	// maxLinks is the maximum number of links in one path, as on Linux.
	maxLinks = 40
	// maxSkipped is the maximum number of skipped files that are reported by name.
	maxSkipped = 20
)

// File is a regular file, or a link to one.
type File struct {
	Path   string // as the pattern names it, relative to the workspace
	Source string // Path with all links resolved
	Size   int64
	Mode   fs.FileMode // permission bits
}

// Link is a symbolic link whose target is also in the set.
type Link struct {
	Path   string
	Target string // relative to the workspace
}

// Set is what a list of patterns selects. A link to a file is in both lists.
type Set struct {
	Files []File
	Links []Link
	// Unmatched has the patterns that should select files, and have found none.
	Unmatched []string
}

// Find returns the files below root that patterns select, in the order of the patterns.
//
// A pattern that matches a directory selects everything in it. A pattern that starts with "!"
// removes files from those selected so far, or from all if no other pattern precedes it. Links
// are followed within root, but a wildcard never enters a linked directory. warn receives a line
// for each pattern that matches nothing and for each file that cannot be used.
func Find(ctx context.Context, root *os.Root, patterns []string, warn func(string)) (Set, error) {
	f := finder{root: root, warn: warn, chosen: map[string]bool{}}
	var unmatched []string
	first := max(slices.IndexFunc(patterns, func(p string) bool { return !strings.HasPrefix(p, "!") }), 0)
	for _, pattern := range slices.Concat(patterns[first:], patterns[:first]) {
		text, exclude := strings.CutPrefix(pattern, "!")
		text, ok := f.relative(text)
		switch {
		case !ok:
			warn(pattern + " is outside of the workspace and is left out")
			if !exclude {
				unmatched = append(unmatched, pattern)
			}
		case !glob.Valid(text):
			return Set{}, ci.Errorf(ci.Invalid, "%q is not a valid file pattern", pattern)
		case exclude:
			excluded := f.exclude(text)
			if !excluded && text != ci.NotesDir { // the agent adds that pattern itself
				warn(pattern + " excludes no file")
			}
		default:
			f.matched = false
			if err := f.include(ctx, text); err != nil {
				return Set{}, fmt.Errorf("cannot find %s: %w", pattern, err)
			}
			if !f.matched {
				warn(pattern + " matches no file")
				unmatched = append(unmatched, pattern)
			}
		}
	}
	set := f.set()
	set.Unmatched = unmatched
	return set, nil
}

// entry is a path that a pattern selected.
type entry struct {
	File
	link, dir bool
	problem   string // why it cannot be used
}

type finder struct {
	root    *os.Root
	warn    func(string)
	entries []entry
	chosen  map[string]bool
	matched bool // the current pattern has matched a file
}

// relative returns the clean form of a path, relative to the workspace.
func (f *finder) relative(name string) (string, bool) {
	if path.IsAbs(name) {
		var err error
		if name, err = filepath.Rel(f.root.Name(), name); err != nil {
			return "", false
		}
	}
	name = path.Clean(name)
	return name, filepath.IsLocal(name)
}

func (f *finder) include(ctx context.Context, pattern string) error {
	if dir, ok := strings.CutSuffix("./"+pattern, "/**"); ok && !strings.ContainsAny(dir, "*?[{") {
		pattern = path.Clean(dir) // the same files in one walk
	}
	// A name such as pages/[id].js means the file if there is one.
	if source, err := f.resolve(pattern); err == nil {
		return f.add(ctx, pattern, source)
	} else if errors.Is(err, errLeaves) {
		f.warn(pattern + " is left out: " + err.Error())
		return nil
	}
	base, rest := doublestar.SplitPattern(pattern)
	source, err := f.resolve(base)
	if err != nil {
		return nil //nolint:nilerr // the caller reports that nothing matches
	}
	dir, err := fs.Sub(f.root.FS(), source)
	if err != nil {
		return err
	}
	matches := func(string) bool { return true }
	if glob.CrossesWithinSegment(rest) { // the walk reads **.xml as *.xml
		rest, matches = "**/*", matcher(rest)
	}
	return doublestar.GlobWalk(dir, rest, func(name string, _ fs.DirEntry) error {
		if !matches(name) {
			return nil
		}
		return f.add(ctx, path.Join(base, name), path.Join(source, name))
	}, doublestar.WithNoFollow())
}

// matcher returns the test for a file pattern. As in the artifact and cache patterns of other systems, ? is
// one character and + is itself, so only ** within a segment calls for more than the shell reading.
func matcher(pattern string) func(name string) bool {
	if glob.CrossesWithinSegment(pattern) {
		return glob.Compile(pattern).Match
	}
	return func(name string) bool { return doublestar.MatchUnvalidated(pattern, name) }
}

// add selects name, which is stored at source. If source is a link, add does not enter it.
func (f *finder) add(ctx context.Context, name, source string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	e := f.examine(name, source)
	if e.dir && !e.link {
		children, err := fs.ReadDir(f.root.FS(), e.Source)
		for _, c := range children {
			if err == nil {
				err = f.add(ctx, path.Join(name, c.Name()), path.Join(e.Source, c.Name()))
			}
		}
		return err
	}
	f.matched = true
	if f.chosen[name] {
		return nil
	}
	if len(f.entries) == MaxFiles {
		return ci.Errorf(ci.Exhausted, "more than %d files match", MaxFiles)
	}
	f.chosen[name], f.entries = true, append(f.entries, e)
	return nil
}

func (f *finder) examine(name, source string) entry {
	e := entry{File: File{Path: name, Source: source}}
	if !utf8.ValidString(name) { // object keys and reports cannot carry it
		e.problem = "its name is not UTF-8"
		return e
	}
	info, err := f.root.Lstat(source)
	if e.link = err == nil && info.Mode()&fs.ModeSymlink != 0; e.link {
		if e.Source, err = f.resolve(source); err == nil {
			info, err = f.root.Lstat(e.Source)
		}
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		e.problem = "it is a broken symbolic link"
	case err != nil:
		e.problem = err.Error()
	case info.IsDir():
		e.dir = true
	case !info.Mode().IsRegular():
		e.problem = "it is not a regular file"
	default:
		e.Size, e.Mode = info.Size(), info.Mode().Perm()
	}
	return e
}

// resolve returns name without links. os.Root refuses every absolute link, including those
// into the workspace, which build tools commonly create.
func (f *finder) resolve(name string) (string, error) {
	done, todo := ".", strings.Split(name, "/")
	for links := 0; len(todo) > 0; {
		next := path.Join(done, todo[0])
		if todo = todo[1:]; !filepath.IsLocal(next) {
			return "", errLeaves
		}
		info, err := f.root.Lstat(next)
		if err != nil {
			return "", err
		}
		if info.Mode()&fs.ModeSymlink == 0 {
			done = next
			continue
		}
		if links++; links > maxLinks {
			return "", errors.New("it is a loop of links")
		}
		target, err := f.root.Readlink(next)
		if err != nil {
			return "", err
		}
		if path.IsAbs(target) {
			var ok bool
			if target, ok = f.relative(target); !ok {
				return "", errLeaves
			}
			done = "."
		}
		todo = append(strings.Split(target, "/"), todo...)
	}
	return done, nil
}

var errLeaves = errors.New("it is a link that leaves the workspace")

// exclude drops what pattern matches, directly or as a parent, and reports whether there was any.
func (f *finder) exclude(pattern string) bool {
	before, matches := len(f.entries), matcher(pattern)
	f.entries = slices.DeleteFunc(f.entries, func(e entry) bool {
		for name := e.Path; name != "."; name = path.Dir(name) {
			if name == pattern || matches(name) {
				delete(f.chosen, e.Path)
				return true
			}
		}
		return false
	})
	return len(f.entries) < before
}

func (f *finder) set() (s Set) {
	have := map[string]bool{} // regular files and their directories
	for _, e := range f.entries {
		for name := e.Path; e.problem == "" && !e.link && !have[name]; name = path.Dir(name) {
			have[name] = true
		}
	}
	skipped := 0
	for _, e := range f.entries {
		if e.dir && have[e.Path] {
			continue // another pattern has selected files through the link
		}
		if e.problem == "" && e.link && have[e.Source] {
			s.Links = append(s.Links, Link{Path: e.Path, Target: e.Source})
		} else if e.dir {
			e.problem = "it is a link to a directory that is not selected; name the link in a pattern of its own"
		}
		if e.problem == "" && !e.dir {
			s.Files = append(s.Files, e.File)
		}
		if e.problem == "" {
			continue
		}
		if skipped++; skipped <= maxSkipped {
			f.warn(printable(e.Path) + " is left out: " + e.problem)
		}
	}
	if skipped > maxSkipped {
		f.warn(fmt.Sprintf("%d more files are left out", skipped-maxSkipped))
	}
	return s
}

func printable(name string) string {
	if utf8.ValidString(name) {
		return name
	}
	return fmt.Sprintf("%q", name)
}
