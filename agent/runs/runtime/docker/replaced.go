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

	"github.com/slipway-ci/slipway/agent/runs/runtime"
)

// maxKeptOriginal is the size up to which the archive of an image's directory stays in memory.
const maxKeptOriginal = 1 << 20

type originalKey struct{ image, dir string }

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
func (r *Runtime) fillReplaced(ctx context.Context, s runtime.Spec, img localImage, id string) error {
	for _, m := range s.Replaced {
		err := r.readOriginal(ctx, originalKey{img.id, m.Target}, func(archive io.Reader) error {
			return r.api().CopyToContainer(ctx, id, m.Target, archive, container.CopyToContainerOptions{})
		})
		if err != nil {
			return infra(err, "copy %s of image %s", m.Target, s.Image)
		}
	}
	return nil
}

// readOriginal calls use with the files in a directory of an image, unless it has none.
func (r *Runtime) readOriginal(ctx context.Context, key originalKey, use func(io.Reader) error) error {
	useKept := func(archive []byte) error {
		entries := tar.NewReader(bytes.NewReader(archive))
		_, _ = entries.Next() // the directory itself
		if _, err := entries.Next(); errors.Is(err, io.EOF) {
			return nil
		}
		return use(bytes.NewReader(archive))
	}
	if kept, ok := r.originals.Load(key); ok {
		return useKept(kept.([]byte))
	}
	return r.withFiles(ctx, key.image, func(name string) error {
		body, _, err := r.api().CopyFromContainer(ctx, name, key.dir+"/.")
		if errdefs.IsNotFound(err) {
			r.originals.Store(key, []byte{})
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
		r.originals.Store(key, start)
		return useKept(start)
	})
}
