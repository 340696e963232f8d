// Package uploadcopy opens an uploaded work tree as a git repository on this coordinator.
package uploadcopy

import (
	"context"
	"io"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// Source has the uploads below Root, and the plain git driver that copies them.
type Source struct {
	Bucket objectstore.Bucket
	Root   string
	Git    func(forge.Config) (forge.PlainGit, error)
}

// Ref returns the branch that has the uploaded files.
func Ref(src ci.Source) string {
	ref := forge.BranchPrefix + src.Branch
	if forge.IsRef(ref) {
		return ref
	}
	return forge.BranchPrefix + "main"
}

// Open returns the repository of an upload, and a client that reads its commits under any repository name.
func (s Source) Open(ctx context.Context, tenant ci.TenantID, src ci.Source) (forge.Copy, forge.Forge, error) {
	git, err := s.Git(forge.Config{})
	if err != nil {
		return nil, nil, err
	}
	open := func(archive string) (io.ReadCloser, error) {
		return s.Bucket.Get(ctx, logpath.Source(s.Root, tenant, archive), 0, -1)
	}
	local, err := git.Import(ctx, s.Root+"/"+string(tenant), src.Archive, Ref(src), open)
	if err != nil {
		return nil, nil, err
	}
	return local, git.ForCopy(local), nil
}
