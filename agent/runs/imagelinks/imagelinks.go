// Package imagelinks moves a container's mount points to the paths at which its image's symbolic links end.
//
// The container sees no difference, because a start follows those links too. But some releases of Docker 28 and 29
// refuse every copy into a container that has a mount below an absolute link, such as the socket below Debian's /var/run.
package imagelinks

import (
	"cmp"
	"context"
	"errors"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/client"

	"github.com/slipway-ci/slipway/agent/runs/probecache"
)

// Image is an image whose files an engine can read.
type Image struct {
	ID  string
	API *client.Client
	// WithContainer calls read with a container of the image that is never started.
	WithContainer func(read func(container string) error) error
}

// Resolver remembers the paths that it has read. Its zero value is ready, and safe for concurrent use.
type Resolver struct {
	// Paths has the end of each path of an image, or "" if the image lacks it. No parent directory of such a path is a symbolic link.
	Paths probecache.Cache
}

var errPathUnknown = errors.New("the path has not been read from the image")

// Resolve returns the mount points that must move. It needs a container only for paths that it has not read before.
func (r *Resolver) Resolve(ctx context.Context, image Image, points MountPoints) (moves Moves, err error) {
	planWith := func(container string) (err error) {
		moves, err = plan(points, func(name string) (pathInfo, error) { return r.stat(ctx, image, container, name) })
		return err
	}
	err = planWith("")
	if errors.Is(err, errPathUnknown) {
		err = image.WithContainer(planWith)
	}
	return moves, err
}

// stat reads a path once, through a container of the image. Without a container, it returns errPathUnknown.
func (r *Resolver) stat(ctx context.Context, image Image, container, name string) (pathInfo, error) {
	key := probecache.Key{"path", image.ID, name}
	var end string
	if r.Paths.Load(key, &end) {
		return pathInfo{absent: end == "", resolved: cmp.Or(end, name)}, nil
	}
	if container == "" {
		return pathInfo{}, errPathUnknown
	}
	stat, err := image.API.ContainerStatPath(ctx, container, name)
	info := pathInfo{absent: errdefs.IsNotFound(err), resolved: cmp.Or(stat.LinkTarget, name)}
	if err != nil && !info.absent {
		return pathInfo{}, err
	}
	if !info.absent {
		end = info.resolved
	}
	r.Paths.Store(key, end)
	return info, nil
}
