package instance

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/docker/docker/api/types/container"

	"github.com/slipway-ci/slipway/shared/service"
)

// putFiles writes Config.Files into a container that is not running. Every user of the container can
// read them, because an image may start as root and then switch to a user that only it knows.
func (e *engine) putFiles(ctx context.Context, name string, a *service.Assignment, secrets map[string][]byte) error {
	for _, f := range a.Config.Files {
		data := a.Contents[f.Source]
		if f.Secret != "" {
			data = secrets[f.Secret]
		}
		if err := e.putFile(ctx, name, f.Path, data); err != nil {
			return fmt.Errorf("cannot write the file %s: %w", f.Path, err)
		}
	}
	return nil
}

// putFile leaves the parents out of the archive: the engine creates the missing ones, and an
// entry would change the owner and mode of one that exists.
func (e *engine) putFile(ctx context.Context, name, path string, data []byte) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var archive bytes.Buffer
	out := tar.NewWriter(&archive)
	header := &tar.Header{Typeflag: tar.TypeReg, Name: path[1:], Mode: 0o444, Size: int64(len(data)), ModTime: time.Now()}
	if bytes.HasPrefix(data, []byte("#!")) {
		header.Mode = 0o555
	}
	err := out.WriteHeader(header)
	if err == nil {
		_, err = out.Write(data)
	}
	if err = errors.Join(err, out.Close()); err != nil {
		return err
	}
	return e.api.CopyToContainer(ctx, name, "/", &archive, container.CopyToContainerOptions{})
}
