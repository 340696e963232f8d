package instance

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/network"

	"github.com/slipway-ci/slipway/shared/service"
)

const (
	labelHelper = service.DockerLabel + ".helper"
	// labelWriter marks a helper that writes a service's volume, so that no instance starts beside it.
	labelWriter = service.DockerLabel + ".writer"
	// helperRoot is where a helper has its volumes. A service cannot mount anything there.
	helperRoot = "/.slipway"
)

// helper is a container that is never started. The engine's archive calls read and write volumes
// through it, which needs neither root on the host nor a program in the image.
type helper struct {
	engine *engine
	name   string
	// uid and gid are the host's IDs of a container's root. With a user namespace, the engine
	// writes archives with the host's IDs and reads them with the container's.
	uid, gid int
}

func helperPath(volume string) string { return path.Join(helperRoot, volume) }

// withHelper calls use with a helper that has each volume at its helperPath.
func (e *engine) withHelper(ctx context.Context, imageID string, volumes []string, use func(*helper) error) error {
	var mounts []mount.Mount
	for _, name := range volumes {
		mounts = append(mounts, volumeMount(name, helperPath(name), false))
	}
	return e.withContainer(ctx, imageID, mounts, func(name string) error {
		h := &helper{engine: e, name: name}
		root, _, err := h.peek(ctx, helperRoot)
		if err != nil || root == nil {
			return errors.Join(errors.New("cannot read the volumes"), err)
		}
		h.uid, h.gid = root.Uid, root.Gid
		return use(h)
	})
}

// volumeMount describes a named volume. With seed, the engine fills an empty one from the image.
func volumeMount(name, target string, seed bool) mount.Mount {
	return mount.Mount{Type: mount.TypeVolume, Source: name, Target: target, VolumeOptions: &mount.VolumeOptions{NoCopy: !seed}}
}

func (e *engine) withContainer(ctx context.Context, imageID string, mounts []mount.Mount, use func(name string) error) error {
	cfg := &container.Config{Image: imageID, Entrypoint: []string{"/never-started"}}
	return e.withScratch(ctx, cfg, &container.HostConfig{NetworkMode: network.NetworkNone, Mounts: mounts}, use)
}

// withScratch calls use with a new container that belongs to no instance, and removes it.
func (e *engine) withScratch(ctx context.Context, cfg *container.Config, host *container.HostConfig, use func(name string) error) error {
	name := service.DockerPrefix + "helper-" + strings.ToLower(rand.Text())
	e.helpers.Store(name, true)
	defer e.helpers.Delete(name)
	cfg.Labels = map[string]string{labelOwner: e.owner, labelHelper: name, labelWriter: cfg.Labels[labelWriter]}
	// The engine would complete a canceled request after the removal below.
	creating, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
	defer cancel()
	_, err := e.api.ContainerCreate(creating, cfg, host, nil, nil, name)
	if err == nil {
		err = use(name)
	}
	_ = e.removeContainer(context.WithoutCancel(ctx), name, true) // sweepHelpers tries again
	return err
}

// sweepHelpers removes the helpers that a crash has left. They would keep their volumes from being deleted.
func (e *engine) sweepHelpers(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	ours := filters.NewArgs(filters.Arg("label", labelOwner+"="+e.owner), filters.Arg("label", labelHelper))
	all, err := e.api.ContainerList(ctx, container.ListOptions{All: true, Filters: ours})
	for _, c := range all {
		if _, inUse := e.helpers.Load(c.Labels[labelHelper]); !inUse {
			err = errors.Join(err, e.removeContainer(ctx, c.Labels[labelHelper], true))
		}
	}
	return err
}

// peek describes a file without following a link, and reports whether it is an empty directory.
// The header is nil if there is no such file.
func (h *helper) peek(ctx context.Context, file string) (header *tar.Header, empty bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	body, _, err := h.engine.api.CopyFromContainer(ctx, h.name, file)
	if errdefs.IsNotFound(err) {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, err
	}
	defer body.Close()
	in := tar.NewReader(body)
	if header, err = in.Next(); err != nil {
		return nil, false, fmt.Errorf("cannot read %s: %w", file, err)
	}
	h.toContainerIDs(header)
	if header.Typeflag != tar.TypeDir {
		return header, false, nil
	}
	if _, err = in.Next(); errors.Is(err, io.EOF) {
		return header, true, nil
	}
	return header, false, err
}

func (h *helper) toContainerIDs(header *tar.Header) {
	if header.Uid >= h.uid && header.Gid >= h.gid {
		header.Uid, header.Gid = header.Uid-h.uid, header.Gid-h.gid
	}
}

// directory is a path below a volume, as descend finds it.
type directory struct {
	// blocked says that the path or one of its parents is a link or a file.
	blocked bool
	// missing lists the directories that do not exist, from the top.
	missing []string
	empty   bool
}

// descend examines each directory from the top of a volume down to sub.
func (h *helper) descend(ctx context.Context, volume, sub string) (d directory, err error) {
	dir := helperPath(volume)
	for name := range strings.SplitSeq(sub, "/") {
		dir = path.Join(dir, name)
		var header *tar.Header
		if len(d.missing) == 0 {
			if header, d.empty, err = h.peek(ctx, dir); err != nil {
				return d, err
			}
		}
		if header == nil {
			d.missing, d.empty = append(d.missing, dir), true
		} else if header.Typeflag != tar.TypeDir {
			return directory{blocked: true}, nil
		}
	}
	return d, nil
}

// ownership is the owner and mode of a directory.
type ownership struct {
	uid, gid int
	mode     int64
}

// putDirectory creates a directory, or changes the ownership of that directory alone.
func (h *helper) putDirectory(ctx context.Context, dir string, o ownership) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var archive bytes.Buffer
	out := tar.NewWriter(&archive)
	header := &tar.Header{Typeflag: tar.TypeDir, Name: path.Base(dir) + "/", Uid: o.uid, Gid: o.gid, Mode: o.mode, ModTime: time.Now()}
	if err := errors.Join(out.WriteHeader(header), out.Close()); err != nil {
		return err
	}
	return h.engine.api.CopyToContainer(ctx, h.name, path.Dir(dir), &archive, container.CopyToContainerOptions{})
}

// replace makes a directory a copy of one in another helper.
func (h *helper) replace(ctx context.Context, dir string, from *helper, source string) error {
	return h.copyInto(ctx, dir, from, source, true)
}

// copyInto copies a directory of another helper into dir. With wipe, it first deletes dir, which cannot be the top of a volume then.
// The engine locks a container during an archive call, so one helper cannot be both ends. A large directory has no time limit.
func (h *helper) copyInto(ctx context.Context, dir string, from *helper, source string, wipe bool) error {
	body, _, err := h.engine.api.CopyFromContainer(ctx, from.name, source)
	if err != nil {
		return err
	}
	defer body.Close()
	reader, writer := io.Pipe()
	var wg sync.WaitGroup
	var readErr error
	wg.Go(func() {
		readErr = from.rename(tar.NewWriter(writer), tar.NewReader(body), path.Base(dir), wipe)
		_ = writer.CloseWithError(readErr) // it never fails
	})
	err = h.engine.api.CopyToContainer(ctx, h.name, path.Dir(dir), reader, container.CopyToContainerOptions{AllowOverwriteDirWithFile: true})
	_ = reader.Close() // ends the goroutine after a failure
	wg.Wait()
	if err != nil {
		return err
	}
	return readErr
}

// rename copies the archive of a directory under another name. With wipe, a file of that name comes first:
// extracting it deletes what is there, so that nothing of an interrupted copy remains.
func (h *helper) rename(out *tar.Writer, in *tar.Reader, name string, wipe bool) error {
	if wipe {
		if err := out.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: name}); err != nil {
			return err
		}
	}
	rebase := func(file string) string {
		_, rest, _ := strings.Cut(file, "/")
		return name + "/" + rest
	}
	for {
		header, err := in.Next()
		if errors.Is(err, io.EOF) {
			return out.Close()
		}
		if err != nil {
			return err
		}
		h.toContainerIDs(header)
		header.Name, header.Format = rebase(header.Name), tar.FormatPAX
		if header.Typeflag == tar.TypeLink {
			header.Linkname = rebase(header.Linkname)
		}
		if err := out.WriteHeader(header); err != nil {
			return err
		}
		if _, err := io.Copy(out, in); err != nil {
			return err
		}
	}
}
