package checkout

import (
	"context"
	"os"
	"slices"

	"github.com/slipway-ci/slipway/internal/forges/lfs"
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

// largeFiles fetches the files of Git LFS. Its filter is installed first: without one, git lfs
// pull leaves the pointers and reports success.
func largeFiles(ctx context.Context, origin *remote, target string, submodules bool) error {
	for _, args := range [][]string{
		{"lfs", "install", "--local", "--skip-repo"},
		{"lfs", "pull"},
		{"config", "--remove-section", "filter.lfs"},
		{"config", "filter.lfs.clean", lfsClean},
		{"config", "filter.lfs.smudge", lfsSmudge},
	} {
		err := origin.git(ctx, target, args...)
		if err == nil && submodules {
			err = origin.git(ctx, target, slices.Concat([]string{"submodule", "--quiet", "foreach", "--recursive", "git"}, args)...)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// warnOfPointers reports the files whose content is missing from a workspace from which a script can build an image.
func warnOfPointers(req Request, target string, tell func(string)) {
	pointers := lfs.Pointers(os.DirFS(target))
	if len(pointers) > 0 {
		tell("warning: the workspace has " + lfs.Describe(pointers) + ", and `docker build` would copy them; " +
			lfs.Remedy(req.Source.Archive != ""))
	}
}
