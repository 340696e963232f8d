package instance

import (
	"bytes"
	"context"
	"crypto/rand"
	"io"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/image"

	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// registryOutage is how long a pull waits for the cluster's registry.
const registryOutage = 2 * time.Minute

// maxResolves limits the tries for a tag whose images keep being deleted.
const maxResolves = 5

// pull puts an assignment's image on the host, and names it before its ID is recorded. If a build takes the image's
// only name first, the assignment is resolved again.
func (m *Manager) pull(ctx context.Context, a *service.Assignment, logins []ci.RegistryLogin) (Image, error) {
	for try := 1; ; try++ {
		image, err := m.resolve(ctx, a, logins)
		if err != nil || m.cfg.Ask == nil {
			return image, err
		}
		release, err := m.names.hold(ctx, image.ID)
		image.Release() // disk clean-up spares a named image
		if err == nil {
			image.Release = release
			return image, nil
		}
		if !errdefs.IsNotFound(err) {
			return Image{}, temporary{err}
		}
		if try == maxResolves {
			return Image{}, err
		}
	}
}

// resolve calls Config.Pull. The cluster's own registry is unavailable during
// an election or a restart of the bucket, which must not fail a deployment.
func (m *Manager) resolve(ctx context.Context, a *service.Assignment, logins []ci.RegistryLogin) (Image, error) {
	_, _, inCluster := ci.ClusterImage(a.Image)
	deadline := time.Now().Add(registryOutage)
	delays := newBackoff(5 * time.Second)
	for {
		image, err := m.cfg.Pull(ctx, a, logins)
		if err == nil || !inCluster || time.Now().After(deadline) {
			return image, err
		}
		kind := ci.KindOf(err)
		outage := kind == ci.Unavailable || kind == ci.Internal
		if !outage || !retry.Pause(ctx, delays.Next()) {
			return image, err
		}
	}
}

// image returns the image of an assignment. It stays on the host until release is called.
func (t *transfer) image(ctx context.Context, a *service.Assignment) (id string, release func(), err error) {
	if a.Image == "" {
		return t.m.engine.emptyImage(ctx)
	}
	for _, w := range t.m.all() {
		rec := w.snapshot()
		same := w.id == a.ID || (w.key == a.Key && rec.Status.Digest == a.Image)
		if !same || rec.ImageID == "" || !running(rec.Status.State) {
			continue
		}
		release, err = t.m.names.hold(ctx, rec.ImageID)
		if !errdefs.IsNotFound(err) { // a container can outlive its image
			return rec.ImageID, release, err
		}
	}
	pulled, err := t.m.pull(ctx, a, t.job.Credentials.Registries)
	return pulled.ID, pulled.Release, err
}

// emptyImage creates an image for the volume tool, to move the volumes of a service that has been removed.
func (e *engine) emptyImage(ctx context.Context) (name string, remove func(), err error) {
	name = service.DockerPrefix + "empty:" + rand.Text()
	emptyArchive := bytes.NewReader(make([]byte, 1024))
	progress, err := e.api.ImageImport(ctx, image.ImportSource{Source: emptyArchive, SourceName: "-"}, name, image.ImportOptions{})
	if err != nil {
		return "", nil, err
	}
	defer progress.Close()
	_, err = io.Copy(io.Discard, progress)
	remove = func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
		defer cancel()
		_, _ = e.api.ImageRemove(ctx, name, image.RemoveOptions{}) // it takes no space
	}
	return name, remove, err
}
