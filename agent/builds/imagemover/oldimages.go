package imagemover

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/agent/builds/engineapi"
	"github.com/slipway-ci/slipway/agent/builds/imagenames"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
)

// A private engine keeps the most recently used of the images that no run holds.
const (
	maxOldPerRepository = 5
	maxOld              = 100
)

// cacheName returns the name that keeps the layers of an image whose real name an earlier step has set.
func cacheName(name, id string) string {
	sum := sha256.Sum256([]byte(runimage.Repository(name)))
	return fmt.Sprintf("%s:%x-%.12s", imagenames.CacheRepository, sum[:4], imagenames.Hex(id))
}

// repositoriesOf returns the groups in which an image counts. Those without a name are one group, and so are those with
// a cache name from before 0.8.0.
func repositoriesOf(image engineapi.Image) (groups []string) {
	for _, ref := range image.References() {
		repository, _, isDigest := strings.Cut(ref, "@")
		switch {
		case ref == image.ID:
			repository = ""
		case isDigest && imagenames.Internal(ref):
			continue
		case imagenames.Internal(ref):
			repository = ref[:max(strings.LastIndexByte(ref, '-'), 0)]
		case !isDigest:
			repository = runimage.Repository(ref)
		}
		groups = append(groups, repository)
	}
	slices.Sort(groups)
	return slices.Compact(groups)
}

// surplus returns the images that exceed the limits. recent has IDs, the most recently used first. Any other is newer still.
func surplus(images []engineapi.Image, recent []string) (over []engineapi.Image) {
	images = slices.DeleteFunc(slices.Clone(images), func(image engineapi.Image) bool {
		return slices.ContainsFunc(image.RepoTags, func(tag string) bool { return runimage.Repository(tag) == imagenames.HoldRepository })
	})
	slices.SortStableFunc(images, func(a, b engineapi.Image) int {
		return cmp.Compare(slices.Index(recent, a.ID), slices.Index(recent, b.ID))
	})
	counts := map[string]int{}
	for i, image := range images {
		isRecent := false
		for _, repository := range repositoriesOf(image) {
			counts[repository]++
			isRecent = isRecent || counts[repository] <= maxOldPerRepository
		}
		if !isRecent || i-len(over) >= maxOld {
			over = append(over, image)
		}
	}
	return over
}

// byUse returns the IDs of an engine's images after an attempt: the new ones and those that it has named, and then the others as before.
func byUse(images []engineapi.Image, before []string, r *imagenames.Record) (recent []string) {
	for _, image := range images {
		recent = append(recent, image.ID)
	}
	rank := func(id string) int {
		if len(r.NamesOf(id)) > 0 {
			return -1
		}
		return slices.Index(before, id)
	}
	slices.SortStableFunc(recent, func(a, b string) int { return cmp.Compare(rank(a), rank(b)) })
	return recent
}

// deleteImages skips an image that the engine refuses to delete, such as the parent of another. A later reset tries again.
func (e engine) deleteImages(ctx context.Context, images []engineapi.Image) {
	for _, image := range images {
		for _, ref := range image.References() {
			_, _ = e.Remove(ctx, ref, nil)
		}
	}
}
