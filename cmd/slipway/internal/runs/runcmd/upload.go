package runcmd

import (
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"os"
	"runtime"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/runs/worktree"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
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
	var history *worktree.History
	if u.History && t.SHA != "" {
		if history, err = t.History(ctx, worktree.MaxHistory); err != nil {
			fmt.Fprintf(notes, "warning: the workspace will have no .git directory: %v\n", err)
		} else {
			defer history.Close()
		}
	}
	if history != nil && history.Truncated {
		fmt.Fprintf(notes, "warning: the git history exceeds %d MiB, so only its last commit is uploaded\n", worktree.MaxHistory>>20)
	}
	file, err := os.CreateTemp("", "slipway-src-*.tar.zst")
	if err != nil {
		return "", fmt.Errorf("cannot pack the work tree: %w", err)
	}
	defer os.Remove(file.Name())
	defer file.Close()
	hash := sha256.New()
	if err := worktree.Pack(io.MultiWriter(file, hash), u, executables, history); err != nil {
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
	return sum, putFile(ctx, store, res.GetUrl(), file, length)
}

func putFile(ctx context.Context, store *http.Client, url string, file *os.File, length int64) error {
	sum := md5.New()
	_, err := io.Copy(sum, io.NewSectionReader(file, 0, length))
	if err == nil {
		_, err = file.Seek(0, io.SeekStart)
	}
	if err != nil {
		return fmt.Errorf("cannot send the work tree: %w", err)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPut, url, io.NopCloser(file))
	if err != nil {
		return fmt.Errorf("cannot send the work tree: %w", err)
	}
	req.ContentLength = length
	req.Header.Set("Content-Md5", base64.StdEncoding.EncodeToString(sum.Sum(nil))) // Object Lock requires a checksum
	res, err := store.Do(req)
	if err != nil {
		return ci.Errorf(ci.Unavailable, "cannot send the work tree: %w", err)
	}
	defer res.Body.Close()
	if res.StatusCode/100 != 2 {
		text, _ := io.ReadAll(io.LimitReader(res.Body, 500))
		return ci.Errorf(ci.Unavailable, "cannot send the work tree: the store says %s: %s", res.Status, text)
	}
	return nil
}
