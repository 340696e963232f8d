package artifactcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
)

// downloads is the number of files that are fetched concurrently.
const downloads = 8

type lister func(context.Context, *pb.ListArtifactsRequest) (*pb.ListArtifactsResponse, error)

// fetchDirectory downloads the artifacts below req.Directory into the directory to. It reports
// whether there are any.
func fetchDirectory(ctx context.Context, env *cli.Env, list lister, req *pb.ListArtifactsRequest, to string) (bool, error) {
	page, err := list(ctx, req)
	if err != nil || page.GetTotal() == 0 {
		return false, err
	}
	if to == "-" {
		return true, cli.Usagef("cannot write the directory %s to standard output; name a directory with --to", req.GetDirectory())
	}
	to = cmp.Or(to, path.Base(req.GetDirectory()))
	if err := os.MkdirAll(to, 0o755); err != nil {
		return true, err
	}
	root, err := os.OpenRoot(to)
	if err != nil {
		return true, err
	}
	defer func() { _ = root.Close() }()
	all, size := &pb.ListArtifactsResponse{Total: page.GetTotal(), Links: page.GetLinks()}, 0.0
	if req.GetStep() != "" && len(page.GetArtifacts()) > 0 {
		req.Attempt = page.GetArtifacts()[0].GetAttempt() // a retry must not supply the later pages
	}
	store := env.StoreClient()
	for len(page.GetUrls()) > 0 {
		if err := fetchPage(ctx, store, root, req.GetDirectory(), page); err != nil {
			return true, err
		}
		for _, a := range page.GetArtifacts() {
			all.Artifacts, size = append(all.Artifacts, a), size+a.GetSize()
		}
		if req.Offset = int32(len(all.GetArtifacts())); req.GetOffset() >= all.GetTotal() {
			break
		}
		if !env.Quiet {
			fmt.Fprintf(env.Err, "downloaded %d of %d files (%s)\n", req.GetOffset(), all.GetTotal(), render.Size(size))
		}
		if page, err = list(ctx, req); err != nil {
			return true, err
		}
		if page.GetTotal() != all.GetTotal() {
			return true, ci.Errorf(ci.Conflict, "the artifacts changed during the download; run the command again")
		}
	}
	for _, link := range all.GetLinks() { // last, so that no file is written through one
		err := restoreLink(root, req.GetDirectory(), link)
		if err != nil {
			fmt.Fprintln(env.Err, render.OneLine(fmt.Sprintf("warning: cannot create the symbolic link %s: %v", link.GetPath(), err)))
		}
	}
	return true, cli.PrintList(env, all, all.GetArtifacts(), (*pb.Artifact).GetPath, func() error {
		_, err := fmt.Fprintf(env.Out, "%s: %s, %s\n", to, render.Count(all.GetTotal(), "file"), render.Size(size))
		return err
	})
}

func fetchPage(ctx context.Context, store *http.Client, root *os.Root, dir string, page *pb.ListArtifactsResponse) error {
	if len(page.GetUrls()) != len(page.GetArtifacts()) {
		return ci.Errorf(ci.Internal, "the server sent %d URLs for %d artifacts", len(page.GetUrls()), len(page.GetArtifacts()))
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(downloads)
	for i, a := range page.GetArtifacts() {
		g.Go(func() error {
			return fetchBelow(ctx, store, root, strings.TrimPrefix(a.GetPath(), dir+"/"), page.GetUrls()[i], a)
		})
	}
	return g.Wait()
}

// fetchBelow writes one file, which appears only once it is verified. A step chose the name,
// so it must not leave root or add a git hook or configuration to the user's repository.
func fetchBelow(ctx context.Context, store *http.Client, root *os.Root, name, url string, a *pb.Artifact) error {
	if first, _, _ := strings.Cut(name, "/"); strings.EqualFold(first, ".git") {
		if _, err := root.Lstat(".git/HEAD"); err == nil && root.Name() == "." {
			return cli.Usagef("cannot write %s into the repository in the current directory; name another directory with --to", name)
		}
	}
	name = filepath.FromSlash(name)
	dir, err := enter(root, filepath.Dir(name))
	if err != nil {
		return fmt.Errorf("cannot write %s: %w", name, err)
	}
	defer dir.Close()
	part := ".slipway-" + id.New()
	f, err := dir.OpenFile(part, os.O_CREATE|os.O_EXCL|os.O_WRONLY, modeOf(a))
	if err != nil {
		return fmt.Errorf("cannot write %s: %w", name, err)
	}
	if err = errors.Join(download(ctx, store, url, a, f), f.Close()); err == nil {
		err = dir.Rename(part, filepath.Base(name))
	}
	if err != nil {
		_ = dir.Remove(part)
	}
	return err
}

// enter opens a directory, and creates it if necessary. Each operation on root would resolve the whole path again.
func enter(root *os.Root, name string) (*os.Root, error) {
	dir, err := root.OpenRoot(name)
	if !errors.Is(err, fs.ErrNotExist) {
		return dir, err
	}
	err = root.MkdirAll(name, 0o755)
	if err != nil {
		return nil, err
	}
	return root.OpenRoot(name)
}
