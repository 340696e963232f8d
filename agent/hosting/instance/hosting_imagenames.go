package instance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/image"

	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/hosting/releaseimage"
)

const (
	// imageCheckInterval is how often the host asks which releases remain.
	imageCheckInterval = time.Minute
	imageAskTimeout    = 15 * time.Second
)

// imageNames gives an image a name in releaseimage.Repository while an instance or a transfer uses it. An image that is
// in no registry keeps the name for as long as one of its releases can be deployed. The names are the only state.
type imageNames struct {
	engine *engine
	ask    orders.Ask      // nil turns the names off
	inUse  func() []string // see Manager.Images
	unused chan struct{}   // signals that an image may have lost its last user

	mu    sync.Mutex // also serializes the changes of names
	holds map[string]int
	// recent has the images that were held at any time since the current check began.
	recent map[string]bool
}

func newImageNames(m *Manager) *imageNames {
	return &imageNames{
		engine: m.engine, ask: m.cfg.Ask, inUse: m.Images, unused: make(chan struct{}, 1), holds: map[string]int{}, recent: map[string]bool{},
	}
}

// nameOf includes the owner, because other agents may use the same engine.
func (n *imageNames) nameOf(id string) string {
	return releaseimage.Repository + ":" + n.engine.owner + "-" + strings.TrimPrefix(id, "sha256:")
}

// hold names an image, at least until release is called. The error is the engine's "not found" if the image is gone.
func (n *imageNames) hold(ctx context.Context, ref string) (release func(), _ error) {
	if n.ask == nil {
		return func() {}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	n.mu.Lock()
	defer n.mu.Unlock()
	img, err := n.engine.api.ImageInspect(ctx, ref)
	id := img.ID
	if err == nil && !slices.Contains(img.RepoTags, n.nameOf(id)) {
		err = n.engine.api.ImageTag(ctx, id, n.nameOf(id))
	}
	if err != nil {
		return nil, fmt.Errorf("cannot name the image %s: %w", ref, err)
	}
	n.holds[id]++
	n.recent[id] = true
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.holds[id]--
		if n.holds[id] == 0 {
			delete(n.holds, id)
		}
	}, nil
}

// keepImageNames checks the names until ctx ends.
func (m *Manager) keepImageNames(ctx context.Context) error {
	var problem lastError
	for {
		err := m.names.check(ctx)
		problem.log(ctx, m.cfg.Log, "cannot update the names that keep the images of releases; retrying", err)
		select {
		case <-ctx.Done():
			return nil
		case <-m.names.unused:
		case <-time.After(imageCheckInterval):
		}
	}
}

// check adds the names that are missing, as after an upgrade, and removes those that nothing needs. It reads the users
// before it asks: an instance is unassigned only after its digest is stored, so each image is in one of the two lists.
func (n *imageNames) check(ctx context.Context) error {
	n.mu.Lock()
	clear(n.recent)
	needed := slices.Collect(maps.Keys(n.holds))
	n.mu.Unlock()
	needed = append(needed, n.inUse()...)
	named, err := n.list(ctx)
	if err != nil {
		return err
	}
	local, askErr := n.askLocal(ctx)
	for _, l := range local {
		if l.Proven || named[l.ID] {
			needed = append(needed, l.ID)
		}
	}
	for id, hasName := range named {
		isNeeded := slices.Contains(needed, id)
		switch {
		case isNeeded && !hasName:
			err = errors.Join(err, n.add(ctx, id))
		case !isNeeded && hasName && askErr == nil:
			err = errors.Join(err, n.remove(ctx, id))
		}
	}
	return cmp.Or(err, askErr)
}

// list returns whether each of the engine's images has this host's name.
func (n *imageNames) list(ctx context.Context) (named map[string]bool, _ error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	images, err := n.engine.api.ImageList(ctx, image.ListOptions{})
	named = map[string]bool{}
	for _, i := range images {
		named[i.ID] = slices.Contains(i.RepoTags, n.nameOf(i.ID))
	}
	return named, err
}

func (n *imageNames) askLocal(ctx context.Context) ([]releaseimage.Local, error) {
	ctx, cancel := context.WithTimeout(ctx, imageAskTimeout)
	defer cancel()
	return orders.LocalImages.Do(ctx, n.ask, orders.None{})
}

// add ignores an image that has just been deleted.
func (n *imageNames) add(ctx context.Context, id string) error {
	release, err := n.hold(ctx, id)
	if errdefs.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return err
	}
	release()
	return nil
}

// remove also deletes an image that has no other name. If a container uses that, the name stays until a later check.
func (n *imageNames) remove(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.recent[id] {
		return nil
	}
	_, err := n.engine.api.ImageRemove(ctx, n.nameOf(id), image.RemoveOptions{PruneChildren: true})
	if errdefs.IsNotFound(err) || errdefs.IsConflict(err) {
		return nil
	}
	return err
}
