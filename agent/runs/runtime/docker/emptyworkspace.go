package docker

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/docker/docker/api/types/container"
)

var errHasFiles = errors.New("the workspace has files")

// ownerArchive returns an archive that gives a workspace to a user when the engine extracts it into the workspace's
// parent. That is several times faster than a helper container. It returns nil unless the workspace has only directories,
// as that of a GitHub Actions job does.
func ownerArchive(workspace string, uid, gid int) []byte {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	err := filepath.WalkDir(workspace, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.IsDir() {
			return errors.Join(err, errHasFiles)
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		header, err := tar.FileInfoHeader(info, "")
		if err != nil {
			return err
		}
		header.Name = filepath.Base(workspace) + path[len(workspace):] + "/"
		header.Uname, header.Gname = "", ""
		header.Uid = uid
		if gid >= 0 {
			header.Gid = gid
		}
		return w.WriteHeader(header)
	})
	if errors.Join(err, w.Close()) != nil {
		return nil
	}
	return archive.Bytes()
}

// extractOwners applies an ownerArchive, unless it is nil, through a container that has not started.
func (r *Runtime) extractOwners(ctx context.Context, id, workspace string, archive []byte) error {
	if archive == nil {
		return nil
	}
	err := r.api().CopyToContainer(ctx, id, filepath.Dir(workspace), bytes.NewReader(archive), container.CopyToContainerOptions{})
	if err != nil {
		return infra(err, "give the step's workspace to the image's user")
	}
	return nil
}
