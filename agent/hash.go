package agent

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/agent/runs/fileset"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// resolveKeys returns spec with the values of hash() in its key and its restore prefixes.
func resolveKeys(ctx context.Context, spec ci.CacheSpec, workspace string, logLine func(string)) (ci.CacheSpec, error) {
	keys := slices.Concat([]string{spec.Key}, spec.Restore)
	for i, key := range keys {
		var err error
		keys[i], err = expr.ResolveHashes(key, func(globs []string) (string, error) {
			return hashFiles(ctx, workspace, globs, func(line string) { logLine("cache " + spec.Path + ": hash(): " + line) })
		})
		if err != nil {
			return spec, err
		}
	}
	spec.Key, spec.Restore = keys[0], keys[1:]
	return spec, nil
}

// hashFiles is hash() of a cache key: a short checksum of the names and contents of the files
// that the patterns select. A pattern without a match is a warning, not an error, because one
// key often lists the lock files of several tools.
func hashFiles(ctx context.Context, workspace string, globs []string, warn func(string)) (string, error) {
	for _, glob := range globs {
		if !filepath.IsLocal(strings.TrimPrefix(glob, "!")) {
			return "", ci.Errorf(ci.Invalid, "%q is not a pattern of files below the workspace", glob)
		}
	}
	root, err := os.OpenRoot(workspace)
	if err != nil {
		return "", err
	}
	defer func() { _ = root.Close() }()
	set, err := fileset.Find(ctx, root, globs, warn)
	if err != nil {
		return "", err
	}
	// Git's own files differ in every checkout, so a key that included them would never match.
	inGit := func(name string) bool { return slices.Contains(strings.Split(name, "/"), ".git") }
	if !slices.ContainsFunc(globs, inGit) {
		set.Files = slices.DeleteFunc(set.Files, func(f fileset.File) bool { return inGit(f.Path) })
	}
	slices.SortFunc(set.Files, func(a, b fileset.File) int { return strings.Compare(a.Path, b.Path) })
	sum := sha256.New()
	for _, f := range set.Files {
		if err := addFile(sum, root, f); err != nil {
			return "", err
		}
	}
	return hex.EncodeToString(sum.Sum(nil))[:16], nil
}

func addFile(sum io.Writer, root *os.Root, file fileset.File) error {
	f, err := root.Open(file.Source)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	one := sha256.New()
	if _, err := io.Copy(one, f); err != nil {
		return err
	}
	_, err = fmt.Fprintf(sum, "%s\x00%x\n", file.Path, one.Sum(nil))
	return err
}
