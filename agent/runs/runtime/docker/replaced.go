package docker

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"io"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"

	"github.com/slipway-ci/slipway/agent/runs/probecache"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
)

// maxKeptOriginal is the size up to which the archive of an image's directory is stored.
const maxKeptOriginal = 1 << 20

// replaceable leaves out the mounts whose target is taken, or is the home of a user who has none.
func replaceable(wanted, others []runtime.Mount) (mounts []runtime.Mount) {
	for _, m := range wanted {
		taken := slices.ContainsFunc(slices.Concat(others, mounts), func(other runtime.Mount) bool { return other.Target == m.Target })
		if !taken && m.Target != "/" {
			mounts = append(mounts, m)
		}
	}
	return mounts
}

func (r *Runtime) hasStarted(ctx context.Context, id string) bool {
	c, err := r.api().ContainerInspect(ctx, id)
	return err == nil && c.State != nil && c.State.Status != container.StateCreated
}

// fillReplaced copies the image's files into the mounts of Spec.Replaced, through a container that has not started.
// owners is the result of giveDirs.
func (r *Runtime) fillReplaced(ctx context.Context, s runtime.Spec, img localImage, id string, owners []byte) error {
	err := r.extractOwners(ctx, id, s.Workspace, owners)
	if err != nil {
		return err
	}
	for _, m := range s.Replaced {
		err := r.readOriginal(ctx, img.id, m.Target, func(archive io.Reader) error {
			return r.api().CopyToContainer(ctx, id, m.Target, archive, container.CopyToContainerOptions{})
		})
		if err != nil {
			return infra(err, "copy %s of image %s", m.Target, s.Image)
		}
	}
	return nil
}

// readOriginal calls use with the files in a directory of an image, unless it has none.
func (r *Runtime) readOriginal(ctx context.Context, image, dir string, use func(io.Reader) error) error {
	useKept := func(archive []byte) error {
		entries := tar.NewReader(bytes.NewReader(archive))
		_, _ = entries.Next() // the directory itself
		if _, err := entries.Next(); errors.Is(err, io.EOF) {
			return nil
		}
		return use(bytes.NewReader(archive))
	}
	key := probecache.Key{"directory", image, dir}
	var kept []byte
	if r.probes.Load(key, &kept) {
		return useKept(kept)
	}
	return r.withFiles(ctx, image, func(name string) error {
		body, _, err := r.api().CopyFromContainer(ctx, name, dir+"/.")
		if errdefs.IsNotFound(err) {
			r.probes.Store(key, []byte{})
			return nil
		}
		if err != nil {
			return err
		}
		defer body.Close()
		start, err := io.ReadAll(io.LimitReader(body, maxKeptOriginal))
		if err != nil {
			return err
		}
		if len(start) == maxKeptOriginal {
			return use(io.MultiReader(bytes.NewReader(start), body))
		}
		r.probes.Store(key, start)
		return useKept(start)
	})
}
