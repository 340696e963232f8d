// Package check validates the arguments that every forge implementation accepts,
// before they become part of a URL or a command line.
package check

import (
	"fmt"
	"io/fs"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
)

// Commits returns forge.ErrInvalid unless all are full commit names.
func Commits(commits ...string) error {
	for _, commit := range commits {
		if !forge.IsCommit(commit) {
			return fmt.Errorf("%w: %q is not a full commit SHA", forge.ErrInvalid, commit)
		}
	}
	return nil
}

// Revision returns forge.ErrInvalid unless rev is a full ref or commit name.
func Revision(rev string) error {
	if !forge.IsCommit(rev) && !forge.IsRef(rev) {
		return fmt.Errorf("%w: %q is neither a full ref, such as refs/heads/main, nor a full commit SHA", forge.ErrInvalid, rev)
	}
	return nil
}

// Path returns a path in a repository without a trailing slash. The root is "".
func Path(path string) (string, error) {
	clean := strings.TrimSuffix(path, "/")
	if clean == "" || clean == "." {
		return "", nil
	}
	if !fs.ValidPath(clean) || strings.ContainsAny(clean, "\x00\n\r") {
		return "", fmt.Errorf("%w: %q is not a relative path inside the repository", forge.ErrInvalid, path)
	}
	return clean, nil
}

// Size returns forge.ErrTooLarge if a file exceeds limit or forge.MaxFileSize.
func Size(path string, size, limit int64) error {
	if limit = min(limit, forge.MaxFileSize); size > limit {
		return fmt.Errorf("%s is %w: %d bytes, the maximum is %d", path, forge.ErrTooLarge, size, limit)
	}
	return nil
}

// Regular reports whether a mode of a git tree entry is that of a regular file.
func Regular(mode string) bool { return strings.HasPrefix(mode, "100") }
