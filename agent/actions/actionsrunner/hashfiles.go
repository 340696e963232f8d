package actionsrunner

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
)

// filePattern is an argument of hashFiles, as the segments of an absolute path.
type filePattern struct {
	segments []string
	excludes bool
}

// fileHasher visits files in the order of GitHub's runner, so that both compute the same cache keys:
// by pattern, and then depth first by name.
type fileHasher struct {
	workspace   string
	patterns    []filePattern
	followLinks bool
	digests     []byte
}

// hashFiles returns the SHA-256 of the digests of the workspace's files that match, or "" if none does.
func hashFiles(ctx context.Context, workspace string, args []string) (string, error) {
	h := &fileHasher{workspace: workspace, followLinks: strings.EqualFold(args[0], "--follow-symbolic-links")}
	if h.followLinks {
		args = args[1:]
	} else if strings.HasPrefix(args[0], "--") {
		return "", errors.New("the only option of hashFiles is --follow-symbolic-links")
	}
	var roots []string
	for line := range strings.Lines(strings.Join(args, "\n")) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		p, err := parseFilePattern(workspace, line)
		if err != nil {
			return "", err
		}
		h.patterns = append(h.patterns, p)
		if !p.excludes && !slices.Contains(roots, p.root()) {
			roots = append(roots, p.root())
		}
	}
	for _, root := range roots {
		if slices.ContainsFunc(roots, func(other string) bool { return isBelow(root, other) }) {
			continue
		}
		if err := h.visit(ctx, root, nil); err != nil {
			return "", err
		}
	}
	if len(h.digests) == 0 {
		return "", nil
	}
	return fmt.Sprintf("%x", sha256.Sum256(h.digests)), nil
}

func isBelow(name, dir string) bool {
	return name != dir && strings.HasPrefix(name, strings.TrimSuffix(dir, "/")+"/")
}

func segmentsOf(name string) []string {
	return strings.FieldsFunc(name, func(r rune) bool { return r == '/' })
}

func parseFilePattern(workspace, line string) (p filePattern, _ error) {
	for strings.HasPrefix(line, "!") {
		p.excludes = !p.excludes
		line = strings.TrimSpace(line[1:])
	}
	if slices.Contains(segmentsOf(line), "..") {
		return p, errors.New("a pattern of hashFiles cannot name a parent directory")
	}
	if strings.HasSuffix(line, "/") { // it matches only directories
		line += "*"
	}
	if !path.IsAbs(line) {
		line = workspace + "/" + line
	}
	p.segments = segmentsOf(path.Clean(strings.ReplaceAll(line, "[!", "[^")))
	return p, nil
}

// root returns the path before the first wildcard.
func (p filePattern) root() string {
	end := slices.IndexFunc(p.segments, func(s string) bool { return strings.ContainsAny(s, `*?[\`) })
	if end < 0 {
		end = len(p.segments)
	}
	return "/" + path.Join(p.segments[:end]...)
}

// matchSegments reports whether a pattern matches name or a directory above it. For a directory, it
// reports whether the pattern could match a file below.
func matchSegments(pattern, name []string, isDir bool) bool {
	switch {
	case len(pattern) == 0:
		return true
	case len(name) == 0:
		return isDir
	case pattern[0] == "**":
		return matchSegments(pattern[1:], name, isDir) || matchSegments(pattern, name[1:], isDir)
	}
	matches, err := path.Match(pattern[0], name[0])
	if err != nil { // an unclosed bracket is text
		matches = pattern[0] == name[0]
	}
	return matches && matchSegments(pattern[1:], name[1:], isDir)
}

func (h *fileHasher) selects(name string, isDir bool) bool {
	if name != h.workspace && !isBelow(name, h.workspace) && !isBelow(h.workspace, name) {
		return false
	}
	segments := segmentsOf(name)
	for _, p := range slices.Backward(h.patterns) {
		if matchSegments(p.segments, segments, isDir && !p.excludes) {
			return !p.excludes
		}
	}
	return false
}

// visit hashes the selected files at and below name. parents detects a cycle of links.
func (h *fileHasher) visit(ctx context.Context, name string, parents []fs.FileInfo) error {
	if !h.selects(name, true) || ctx.Err() != nil {
		return context.Cause(ctx)
	}
	stat := os.Lstat
	if h.followLinks {
		stat = os.Stat
	}
	info, err := stat(name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case !info.IsDir():
		return h.add(name)
	case slices.ContainsFunc(parents, func(parent fs.FileInfo) bool { return os.SameFile(parent, info) }):
		return nil
	}
	entries, err := os.ReadDir(name)
	for _, entry := range entries {
		if err := h.visit(ctx, path.Join(name, entry.Name()), append(parents, info)); err != nil {
			return err
		}
	}
	return err
}

func (h *fileHasher) add(name string) error {
	if !h.selects(name, false) {
		return nil
	}
	info, err := os.Stat(name)
	if err != nil || !info.Mode().IsRegular() {
		return err
	}
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	digest := sha256.New()
	_, err = io.Copy(digest, f)
	h.digests = digest.Sum(h.digests)
	return err
}
