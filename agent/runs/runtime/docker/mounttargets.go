package docker

import (
	"cmp"
	"context"
	"errors"
	"path"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
)

// imagePath is a path in an image. None of its parent directories is a symbolic link.
type imagePath struct{ image, path string }

// pathInfo is what an image has at a path.
type pathInfo struct {
	absent bool
	// linkTarget is the absolute path at which a symbolic link ends.
	linkTarget string
}

var errPathUnknown = errors.New("the path has not been read from the image")

// receivesFiles reports whether Prepare copies files into a step's container.
func receivesFiles(s runtime.Spec, user account) bool {
	return len(s.Replaced) > 0 || len(user.parents) > 0 || networkOf(s).CAFile != ""
}

// resolveTargets returns the mounts with their targets free of the image's symbolic links. The step sees no
// difference, because a start follows those links too. But some releases of Docker 28 and 29 refuse every copy
// into a container that has a mount below an absolute link, such as the socket below Debian's /var/run.
func (r *Runtime) resolveTargets(ctx context.Context, image string, mounts []runtime.Mount) ([]runtime.Mount, error) {
	resolved := slices.Clone(mounts)
	resolveAll := func(container string) (err error) {
		for i, m := range mounts {
			resolved[i].Target, err = r.resolvePath(ctx, image, container, m.Target)
			if err != nil {
				return err
			}
		}
		return nil
	}
	// Only an image's first step needs a container to read it.
	err := resolveAll("")
	if errors.Is(err, errPathUnknown) {
		err = r.withFiles(ctx, image, resolveAll)
	}
	return resolved, err
}

// resolvePath follows the links in a path up to the first element that the image lacks.
func (r *Runtime) resolvePath(ctx context.Context, image, container, target string) (string, error) {
	resolved, rest := "/", strings.TrimPrefix(target, "/")
	for rest != "" {
		var name string
		name, rest, _ = strings.Cut(rest, "/")
		next := path.Join(resolved, name)
		info, err := r.statPath(ctx, imagePath{image, next}, container)
		if err != nil {
			return "", err
		}
		if info.absent {
			return path.Join(next, rest), nil
		}
		resolved = cmp.Or(info.linkTarget, next)
	}
	return resolved, nil
}

// statPath reads a path once, through a container of the image. Without a container, it returns errPathUnknown.
func (r *Runtime) statPath(ctx context.Context, key imagePath, container string) (pathInfo, error) {
	known, ok := r.paths.Load(key)
	if ok {
		return known.(pathInfo), nil
	}
	if container == "" {
		return pathInfo{}, errPathUnknown
	}
	stat, err := r.api().ContainerStatPath(ctx, container, key.path)
	info := pathInfo{absent: errdefs.IsNotFound(err), linkTarget: stat.LinkTarget}
	if err != nil && !info.absent {
		return pathInfo{}, err
	}
	r.paths.Store(key, info)
	return info, nil
}
