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
func Upload(ctx context.Context, cl *slipway.Client, store *http.Client, u worktree.Upload, tenant string) (_ string, err error) {
	t := u.Tree
	var executables map[string]bool
	if runtime.GOOS == "windows" { // its files have no executable bit, but the steps' scripts need one
		if executables, err = t.Executables(ctx); err != nil && t.SHA != "" {
			return "", err
		}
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
	archive := worktree.Archive{Sum: sum, Size: length}
	target := &sourceStore{cl: cl, http: store, tenant: tenant}
	exists, _, err := target.Offer(ctx, archive)
	if err != nil || exists {
		return sum, err
	}
	return sum, target.Put(ctx, archive, file)
}

// sourceStore implements worktree.Store.
type sourceStore struct {
	cl     *slipway.Client
	http   *http.Client
	tenant string
	url    string // of the last offer
}

// Offer asks the server for an upload URL.
func (s *sourceStore) Offer(ctx context.Context, a worktree.Archive) (exists, acceptsLayers bool, _ error) {
	res, err := s.cl.Runs().CreateUpload(ctx, &pb.CreateUploadRequest{Sha256: a.Sum, Size: float64(a.Size), Tenant: s.tenant})
	s.url = res.GetUrl()
	return res.GetExists(), res.GetAcceptsLayers(), err
}

// Put sends an archive to that URL.
func (s *sourceStore) Put(ctx context.Context, a worktree.Archive, content *os.File) error {
	return cli.PutFile(ctx, s.http, s.url, content, a.Size, "the work tree")
}

// UploadSnapshot sends what the server lacks of a snapshot, and returns the archive's sha256.
func UploadSnapshot(ctx context.Context, env *cli.Env, cl *slipway.Client, snapshot *worktree.Snapshot) (string, error) {
	archive, err := snapshot.Upload(ctx, &sourceStore{cl: cl, http: env.StoreClient(), tenant: env.Tenant})
	if snapshot.Truncated != "" {
		fmt.Fprintf(env.Err, "warning: %s, so only its last commit is uploaded\n", snapshot.Truncated)
	}
	return archive, err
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
	opt := worktree.SnapshotOptions{Base: tree.Base(ctx)}
	switch {
	case !mentions(req, "submodules"):
	case actions.Is(req.GetFile(), []byte(req.GetWorkflowYaml())):
		opt.Submodules = worktree.SubmodulesInCommit
	default:
		opt.Submodules = worktree.SubmodulesBesideCommit
	}
	snapshot, err := tree.Snapshot(ctx, opt)
	if err != nil {
		return err
	}
	defer snapshot.Close()
	req.Repo, req.Sha, req.ParentSha = tree.Origin(ctx), snapshot.Commit, tree.SHA
	req.Dirty = snapshot.Commit != tree.SHA
	req.BranchCommits, err = tree.BranchCommits(ctx, opt.Base)
	if err != nil {
		return err
	}
	req.Archive, err = UploadSnapshot(ctx, env, cl, snapshot)
	return err
}
