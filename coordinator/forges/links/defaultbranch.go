package links

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/ci"
)

// DefaultBranch returns the default branch of a link whose repository reports info. The HEAD of a work tree
// moves with every checkout, which must not protect another branch. Its link keeps its branch while that exists.
func DefaultBranch(ctx context.Context, client forge.Forge, r *ci.Repo, info forge.Repository) (string, error) {
	if r.ID == "" || r.DefaultBranch == "" || r.DefaultBranch == info.DefaultBranch || !isWorkTree(r.URL) {
		return info.DefaultBranch, nil
	}
	_, err := client.Commit(ctx, r.Name, forge.BranchPrefix+r.DefaultBranch)
	if errors.Is(err, forge.ErrNotFound) {
		return info.DefaultBranch, nil
	}
	return r.DefaultBranch, err
}

func isWorkTree(url string) bool {
	if !IsLocal(url) {
		return false
	}
	dir := strings.TrimSuffix(filepath.Clean(strings.TrimPrefix(url, "file://")), "/.git")
	_, err := os.Lstat(filepath.Join(dir, ".git"))
	return err == nil
}
