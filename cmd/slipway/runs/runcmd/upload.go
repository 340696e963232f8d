package runcmd

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"os"
	"runtime"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/worktree"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/actions"
)

// Upload sends files of a work tree as they are, and returns the archive's sha256.
// An archive that the server has already is not sent again.
func Upload(ctx context.Context, cl *slipway.Client, store *http.Client, u worktree.Upload, tenant string, notes io.Writer) (_ string, err error) {
	t := u.Tree
	var executables map[string]bool
	if runtime.GOOS == "windows" { // its files have no executable bit, but the steps' scripts need one
		if executables, err = t.Executables(ctx); err != nil && t.SHA != "" {
			return "", err
		}
	}
	if u.History != nil && u.History.Truncated != "" {
		fmt.Fprintf(notes, "warning: %s, so only its last commit is uploaded\n", u.History.Truncated)
	}
	file, err := os.CreateTemp("", "slipway-src-*.tar.zst")
	if err != nil {
		return "", fmt.Errorf("cannot pack the work tree: %w", err)
	}
	defer os.Remove(file.Name())
	defer file.Close()
	hash := sha256.New()
	if err := worktree.Pack(io.MultiWriter(file, hash), u, executables); err != nil {
		return "", fmt.Errorf("cannot pack the work tree %s: %w", t.Root, err)
	}
	sum := hex.EncodeToString(hash.Sum(nil))
	length, err := file.Seek(0, io.SeekEnd)
	if err != nil {
		return "", fmt.Errorf("cannot pack the work tree: %w", err)
	}
	res, err := cl.Runs().CreateUpload(ctx, &pb.CreateUploadRequest{Sha256: sum, Size: float64(length), Tenant: tenant})
	if err != nil || res.GetExists() {
		return sum, err
	}
	return sum, cli.PutFile(ctx, store, res.GetUrl(), file, length, "the work tree")
}

// attachWorkTree makes the work tree the source of a run. Its local changes get a commit of their own.
func attachWorkTree(ctx context.Context, env *cli.Env, cl *slipway.Client, req *pb.SubmitRunRequest) error {
	tree, err := worktree.Read(ctx, ".", "")
	if err != nil {
		return err
	}
	if tree == nil {
		return cli.Usagef("cannot use --local: this directory is not in a git work tree")
	}
	submodules := mentions(req, "submodules")
	files, err := tree.Files(ctx, submodules)
	if err != nil {
		return err
	}
	req.Repo = tree.Origin(ctx)
	// A GitHub Actions job gets only the commit, so that needs the files of submodules.
	history, err := tree.History(ctx, worktree.HistoryOptions{
		Limit: worktree.MaxHistory, Submodules: submodules && actions.Is(req.GetFile(), []byte(req.GetWorkflowYaml())),
	})
	if err != nil {
		fmt.Fprintf(env.Err, "warning: the workspace will have no .git directory: %v\n", err)
	} else {
		defer history.Close()
		req.Sha, req.ParentSha = history.Commit, tree.SHA
		req.Dirty = history.Commit != tree.SHA
	}
	req.Archive, err = Upload(ctx, cl, env.StoreClient(), worktree.Upload{Tree: tree, Files: files, History: history}, env.Tenant, env.Err)
	return err
}
