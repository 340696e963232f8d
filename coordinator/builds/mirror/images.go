package mirror

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"
)

const (
	// completeTimeout bounds the work on one image in the background.
	completeTimeout = 30 * time.Minute
	// maxReferences bounds the work that one manifest can cause. Docker allows 127 layers.
	maxReferences = 256
)

// references is what a manifest lists. Its author chooses the digests, so they are not authorized.
type references struct {
	images []content // of an index
	blobs  []content // of an image, with its configuration first
}

// parseReferences returns none for a manifest that the mirror cannot follow.
func parseReferences(manifest content, data []byte) references {
	var listed struct {
		Manifests, Layers []descriptor
		Config            descriptor
	}
	err := json.Unmarshal(data, &listed)
	if err != nil || len(listed.Manifests)+len(listed.Layers) > maxReferences {
		return references{}
	}
	contents := func(kind string, descriptors []descriptor) (list []content) {
		for _, d := range descriptors {
			c := manifest
			c.Kind = kind
			c.Version = d.Digest
			c.Size = d.Size
			tooLarge := kind == manifests && d.Size > maxManifest
			if digestPattern.MatchString(d.Digest) && d.Size > 0 && !tooLarge {
				list = append(list, c)
			}
		}
		return list
	}
	return references{images: contents(manifests, listed.Manifests), blobs: contents(blobs, slices.Insert(listed.Layers, 0, listed.Config))}
}

// readReferences downloads the manifest if the bucket lacks it.
func (m *Mirror) readReferences(ctx context.Context, manifest content) (references, error) {
	var data bytes.Buffer
	err := m.sendPart(ctx, &data, manifest, 0) // a manifest has one part
	return parseReferences(manifest, data.Bytes()), err
}

// configOf returns the configuration of an image, or of the first image of an index.
func (m *Mirror) configOf(ctx context.Context, manifest content) (content, error) {
	listed, err := m.readReferences(ctx, manifest)
	if err == nil && len(listed.images) > 0 {
		listed, err = m.readReferences(ctx, listed.images[0])
	}
	if err != nil {
		return content{}, err
	}
	if len(listed.blobs) == 0 {
		return content{}, errUnsupported
	}
	return listed.blobs[0], nil
}

// stored reports whether the download of a manifest or a blob has finished.
func (m *Mirror) stored(ctx context.Context, c content) bool {
	_, err := m.cfg.Bucket.Stat(ctx, partKey(m.contentDir(c.Endpoint, c.Version), c.lastPart()))
	return err == nil
}

// holdsImage reports whether the bucket has all of an image, for at least one platform.
func (m *Mirror) holdsImage(ctx context.Context, manifest content) bool {
	if !m.stored(ctx, manifest) {
		return false
	}
	listed, err := m.readReferences(ctx, manifest)
	if err != nil {
		return false
	}
	if len(listed.images) > 0 {
		return slices.ContainsFunc(listed.images, func(image content) bool { return m.holdsImage(ctx, image) })
	}
	return !slices.ContainsFunc(listed.blobs, func(blob content) bool { return !m.stored(ctx, blob) })
}

// completeLater runs complete in the background, unless it is already running for that manifest.
func (m *Mirror) completeLater(from source, manifest content) {
	tasks := m.tasks.Load()
	if tasks == nil {
		return
	}
	_, running := m.completing.LoadOrStore(manifest, true)
	if running {
		return
	}
	tasks.Go("complete image", func(ctx context.Context) {
		defer m.completing.Delete(manifest)
		ctx, cancel := context.WithTimeout(ctx, completeTimeout)
		defer cancel()
		err := m.complete(ctx, from, manifest, false)
		if err != nil {
			m.cfg.Log.InfoContext(ctx, "the image mirror cannot store all of an image", "repository", manifest.Repository, "error", err)
		}
	})
}

// complete stores what a new host needs to pull an authorized manifest in an outage, and marks it as used.
// A host requests only the layers that it lacks. Of an index, only the platforms that have been requested count, and no nested index.
func (m *Mirror) complete(ctx context.Context, from source, manifest content, inIndex bool) error {
	listed, err := m.readReferences(ctx, manifest)
	if err != nil {
		return err
	}
	m.markUsed(ctx, m.contentDir(manifest.Endpoint, manifest.Version))
	requested := slices.DeleteFunc(listed.images, func(image content) bool { return inIndex || !m.stored(ctx, image) })
	needed, err := m.authorizeAll(ctx, from, slices.Concat(requested, listed.blobs))
	if err != nil {
		return err
	}
	for _, c := range needed {
		switch {
		case c.Kind == manifests:
			err = m.complete(ctx, from, c, true)
		case m.stored(ctx, c):
			m.markUsed(ctx, m.contentDir(c.Endpoint, c.Version))
		default:
			err = m.fill(ctx, want{content: c, Part: c.lastPart()})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// authorizeAll gives each reference a recent proof, and returns them with the origin's sizes. They must fit in the mirror.
func (m *Mirror) authorizeAll(ctx context.Context, from source, listed []content) (authorized []content, _ error) {
	space := m.cfg.Settings().MaxBytes
	for _, c := range listed {
		p, err := readRecord[proof](ctx, m.cfg.Bucket, m.proofKey(from.endpoint, c.object))
		g := grant{proof: p}
		if err == nil && m.now().Sub(p.Checked) >= renewAfter {
			g, err = m.authorize(ctx, from, c.object)
		}
		if err != nil {
			return nil, err
		}
		space -= g.Size
		if space < 0 {
			return nil, errors.New("it is larger than the mirror's limit")
		}
		authorized = append(authorized, from.content(c.object, g.descriptor))
	}
	return authorized, nil
}
