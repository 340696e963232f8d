package imagemover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/agent/builds/engineapi"
	"github.com/slipway-ci/slipway/agent/builds/imagenames"
	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
)

// resetTimeout bounds the changes of names at the start and the end of an attempt.
const resetTimeout = 2 * time.Minute

// reset removes a private engine's names, apart from those that its last attempt has kept, and deletes its oldest images.
// The layers of the others stay.
func (m *Mover) reset(ctx context.Context, e engine, name string) error {
	ctx, cancel := context.WithTimeout(ctx, resetTimeout)
	defer cancel()
	listed, err := e.Images(ctx, "", "")
	if err != nil {
		return fmt.Errorf("cannot list the images of the private engine: %w", err)
	}
	kept := readJSON[map[string]string](m.cfg.Private.KeptNames(name)) // without the file, no name stays
	records := m.cfg.Records.All()
	isLive := func(tag string) bool {
		return slices.ContainsFunc(records, func(r *imagenames.Record) bool { return r.IsHold(tag) })
	}
	for i, image := range listed {
		var remaining []string
		for _, tag := range image.RepoTags {
			switch {
			case runimage.Repository(tag) == imagenames.HoldRepository && !isLive(tag):
				err = e.Untag(ctx, tag)
			case isEarlierName(tag) && kept[tag] != image.ID:
				remaining = append(remaining, cacheName(tag, image.ID))
				err = retire(ctx, e, tag, image.ID)
			default:
				remaining = append(remaining, tag)
			}
			if err != nil && !isNotFound(err) {
				return fmt.Errorf("cannot remove the image name %s of an earlier step: %w", tag, err)
			}
		}
		if !slices.Equal(remaining, image.RepoTags) { // the engine has removed the digests of those names too
			listed[i] = engineapi.Image{ID: image.ID, RepoTags: remaining}
		}
	}
	e.deleteImages(ctx, surplus(listed, readJSON[[]string](m.recentPath(name))))
	return nil
}

// isEarlierName also accepts a canonical name, which a canceled build can leave.
func isEarlierName(tag string) bool {
	return (runimage.Name(tag) != "" || runimage.IsCanonical(tag)) && !imagenames.Internal(tag)
}

func retire(ctx context.Context, e engine, name, id string) error {
	err := e.Tag(ctx, id, cacheName(name, id))
	if err != nil {
		return err
	}
	return e.Untag(ctx, name)
}

// recentPath returns the file with the order of a private engine's images.
func (m *Mover) recentPath(engine string) string { return m.cfg.Private.KeptNames(engine) + ".recent" }

// readJSON returns the zero value for a missing or damaged file.
func readJSON[T any](path string) (value T) {
	data, _ := os.ReadFile(path)
	_ = json.Unmarshal(data, &value)
	return value
}

// keepNames records the names that later attempts may find in a private engine, and which images were used last.
func (m *Mover) keepNames(ctx context.Context, e engine, r *imagenames.Record) error {
	listed, err := e.Images(ctx, "", "")
	if err != nil {
		return err
	}
	before := readJSON[map[string]string](m.cfg.Private.KeptNames(r.Engine))
	kept := map[string]string{}
	for _, image := range listed {
		for _, tag := range image.RepoTags {
			if outlives(r, tag, before[tag] == image.ID || hasBeenPulled(image, tag)) {
				kept[tag] = image.ID
			}
		}
	}
	recent := byUse(listed, readJSON[[]string](m.recentPath(r.Engine)), r)
	return errors.Join(atomicfile.WriteJSONUnsynced(m.cfg.Private.KeptNames(r.Engine), kept, 0o600), atomicfile.WriteJSONUnsynced(m.recentPath(r.Engine), recent, 0o600))
}

// hasBeenPulled is false on the containerd store, which derives a digest from any name, also that of a canceled build.
func hasBeenPulled(image engineapi.Image, tag string) bool {
	return slices.ContainsFunc(image.RepoDigests, func(digest string) bool {
		return strings.HasPrefix(digest, runimage.Repository(tag)+"@") && runimage.Digest(digest) != image.ID
	})
}

// outlives reports whether a name is only a cache: that of a pull, or the bookkeeping of a build step's builder.
// Tags of the cluster's registry are not, because runs move them. pulled counts if the attempt has not bound the name.
func outlives(r *imagenames.Record, tag string, pulled bool) bool {
	b, bound := r.Names[tag]
	if bound {
		pulled = b.ID != "" && b.Pulled != "" && b.Published() == ""
	}
	if (bound && !pulled) || strings.Contains(tag, "@") {
		return false
	}
	return r.Passive || (pulled && !strings.HasPrefix(tag, ci.RegistryHost+"/"))
}
