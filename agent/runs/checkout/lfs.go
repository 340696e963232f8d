package checkout

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/delivery/sources"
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

// lfsConfig has those filters as git configuration. An uploaded commit has pointers, and its files have the content.
var lfsConfig = fmt.Sprintf("[filter \"lfs\"]\n\tclean = %q\n\tsmudge = %q\n", lfsClean, lfsSmudge)

// ErrPointers means that an uploaded work tree lacks the content of its Git LFS files.
var ErrPointers = errors.New("the uploaded work tree is incomplete")

// pointersIn returns the Git LFS files that a step should have in its checkout, and lacks.
// It starts no process for a repository without any.
func (m *Manager) pointersIn(ctx context.Context, req Request, target string) ([]string, error) {
	if req.Checkout.NoLFS {
		return nil, nil
	}
	pointers := lfs.Pointers(os.DirFS(target))
	if req.Limit != nil {
		selected := sources.InputsOf(req.Limit.Sources, req.Checkout)
		pointers = slices.DeleteFunc(pointers, func(name string) bool { return !selected.Selects(name) })
	}
	_, err := os.Stat(filepath.Join(target, ".git"))
	hasRepository := err == nil
	if len(pointers) == 0 || !hasRepository {
		return pointers, nil
	}
	// A pointer without the attribute is an ordinary file, such as a test's fixture.
	var tracked []string
	for names := range slices.Chunk(pointers, maxCheckedNames) {
		out, err := m.gitOutput(ctx, target, slices.Concat([]string{"check-attr", "-z", "filter", "--"}, names)...)
		if err != nil {
			return nil, err
		}
		for record := range slices.Chunk(strings.Split(out, "\x00"), 3) { // path, attribute, value
			if len(record) == 3 && record[2] == "lfs" {
				tracked = append(tracked, record[0])
			}
		}
	}
	return tracked, nil
}

// maxCheckedNames keeps a command line within the kernel's limit.
const maxCheckedNames = 400

// refusePointers checks an uploaded work tree, whose Git LFS files only its user can fetch.
func (m *Manager) refusePointers(ctx context.Context, req Request, target string) error {
	pointers, err := m.pointersIn(ctx, req, target)
	if err != nil || len(pointers) == 0 {
		return err
	}
	return fmt.Errorf("%w: it has %s; %s, or set `checkout: { lfs: false }`", ErrPointers, lfs.Describe(pointers), lfs.Remedy(true))
}

// fetchLargeFiles replaces the Git LFS pointers of a checkout, also in its submodules.
func fetchLargeFiles(ctx context.Context, req Request, origin *remote, target string) error {
	m := origin.m
	pointers, err := m.pointersIn(ctx, req, target)
	if err != nil || len(pointers) == 0 {
		return err
	}
	err = m.git(ctx, target, "lfs", "version")
	if err != nil {
		return fmt.Errorf("the commit has %s, and this host cannot run git-lfs; install it, or set `checkout: { lfs: false }`: %w", lfs.Describe(pointers), err)
	}
	if !req.Checkout.LFS && !req.Checkout.Submodules {
		return fetchWithOwnAccess(ctx, req, origin, target)
	}
	submodules := ""
	err = largeFilesIn(ctx, req, origin, target)
	if err == nil && req.Checkout.Submodules {
		submodules, err = m.gitOutput(ctx, target, "submodule", "--quiet", "foreach", "--recursive", `printf '%s\0' "$PWD"`)
	}
	for dir := range strings.SplitSeq(submodules, "\x00") {
		if err == nil && dir != "" {
			err = largeFilesIn(ctx, req, origin, dir)
		}
	}
	return err
}

// fetchWithOwnAccess fetches only what every reader of the repository can read, because less trusted runs may get the
// results of such a step. A server that .lfsconfig names therefore gets none of the host's logins.
func fetchWithOwnAccess(ctx context.Context, req Request, origin *remote, target string) error {
	namesServer := origin.m.git(ctx, target, "config", "--blob", "HEAD:.lfsconfig", "--get-regexp", `url$`) == nil
	if !namesServer {
		return largeFilesIn(ctx, req, origin, target)
	}
	limited, err := origin.withoutHostLogins()
	if err != nil {
		return err
	}
	err = largeFilesIn(ctx, req, limited, target)
	if err != nil {
		err = fmt.Errorf("%w; if the server in .lfsconfig needs a login of its own, set `checkout: { lfs: true }`", err)
	}
	return errors.Join(err, limited.close())
}

// largeFilesIn installs the filter first: without one, git lfs pull leaves the pointers and reports success.
func largeFilesIn(ctx context.Context, req Request, origin *remote, dir string) error {
	err := origin.git(ctx, dir, "lfs", "install", "--local", "--skip-repo")
	if err == nil {
		err = origin.pullLFS(ctx, req, dir)
	}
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
