package checkout

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/slipway-ci/slipway/shared/forges/lfs"
)

// The filters of Git LFS, with fallbacks for an image that lacks it. There, a file that still
// has the checksum in its pointer is unchanged, so that git status stays accurate.
const (
	lfsSmudge = `if command -v git-lfs >/dev/null; then git-lfs smudge -- %f; else cat; fi`
	lfsClean  = `if command -v git-lfs >/dev/null; then exec git-lfs clean -- %f; fi; ` +
		`t=$(mktemp) && cat >"$t" || exit; ` +
		`if git cat-file blob :%f 2>/dev/null | grep -qx "oid sha256:$(sha256sum <"$t" | cut -c1-64)"; ` +
		`then git cat-file blob :%f; else cat "$t"; fi; rm -f "$t"`
)

// largeFiles fetches the files of Git LFS, also in the checked-out submodules.
func largeFiles(ctx context.Context, req Request, origin *remote, target string) error {
	submodules := ""
	err := largeFilesIn(ctx, req, origin, target)
	if err == nil && req.Checkout.Submodules {
		submodules, err = origin.m.gitOutput(ctx, target, "submodule", "--quiet", "foreach", "--recursive", `printf '%s\0' "$PWD"`)
	}
	for dir := range strings.SplitSeq(submodules, "\x00") {
		if err == nil && dir != "" {
			err = largeFilesIn(ctx, req, origin, dir)
		}
	}
	return err
}

// largeFilesIn installs the filter first: without one, git lfs pull leaves the pointers and reports success.
func largeFilesIn(ctx context.Context, req Request, origin *remote, dir string) error {
	err := origin.git(ctx, dir, "lfs", "install", "--local", "--skip-repo")
	if err != nil {
		return fmt.Errorf("%w (is git-lfs on this host?)", err)
	}
	err = origin.pullLFS(ctx, req, dir)
	for _, args := range [][]string{
		{"config", "--remove-section", "filter.lfs"},
		{"config", "filter.lfs.clean", lfsClean},
		{"config", "filter.lfs.smudge", lfsSmudge},
	} {
		if err == nil {
			err = origin.git(ctx, dir, args...)
		}
	}
	return err
}

// warnOfPointers reports the files whose content is missing from a workspace from which a script can build an image.
func warnOfPointers(req Request, target string, logLine func(string)) {
	pointers := lfs.Pointers(os.DirFS(target))
	if len(pointers) > 0 {
		logLine("warning: the workspace has " + lfs.Describe(pointers) + ", and `docker build` would copy them; " +
			lfs.Remedy(req.Source.Archive != ""))
	}
}
