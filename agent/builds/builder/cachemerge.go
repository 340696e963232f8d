package builder

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"

	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	oci "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/slipway-ci/slipway/shared/builds/buildjob"
)

// If several imported caches describe an instruction, BuildKit 0.25 and later consult only the one that answers first.
// That one may lack the layers: an image's cache describes the earlier stages too. A build therefore imports one
// manifest in the format of BuildKit's registry cache, which has the records and the layers of all its caches.

// maxCacheConfig is the size of the largest cacheConfig that BuildKit reads.
const maxCacheConfig = 1 << 20

var errInvalidCache = errors.New("a cache refers to layers or records that it does not have")

// cacheConfig is the content of a blob of the type buildjob.CacheConfigType. Its parts refer to each other by index.
type cacheConfig struct {
	Layers  []cacheLayer  `json:"layers"`
	Records []cacheRecord `json:"records"`
}

type cacheLayer struct {
	Blob   digest.Digest `json:"blob"`
	Parent int           `json:"parent"` // -1 for the lowest layer
}

// cacheRecord is a cache key, with the results that the cache has for it. An image's inline cache is a list of these.
type cacheRecord struct {
	Digest  string         `json:"digest"`
	Inputs  [][]cacheInput `json:"inputs,omitempty"`
	Results []cacheResult  `json:"layers,omitempty"`
	Chains  []cacheChain   `json:"chains,omitempty"`
}

type cacheInput struct {
	Selector string `json:"selector,omitempty"`
	Record   int    `json:"link"`
}

// cacheResult consists of a layer and its parents.
type cacheResult struct {
	Layer     int    `json:"layer"`
	CreatedAt string `json:"createdAt,omitempty"`
}

// cacheChain is a result whose layers are in another order than the image's.
type cacheChain struct {
	Layers    []int  `json:"layers"`
	CreatedAt string `json:"createdAt,omitempty"`
}

// mergedCache is the union of the inline caches of several images.
type mergedCache struct {
	config cacheConfig
	blobs  []oci.Descriptor
}

// add appends the inline cache of an image, if it has one.
func (m *mergedCache) add(image imageConfig) error {
	if image.InlineCache == nil {
		return nil
	}
	var records []cacheRecord
	err := json.Unmarshal(image.InlineCache, &records)
	if err != nil {
		return err
	}
	if len(image.RootFS.DiffIDs) != len(image.layers) {
		return errInvalidCache
	}
	layerAt := m.addLayers(image)
	recordAt := m.placeRecords(records)
	valid := true
	move := func(index int, to []int) int {
		if index < 0 || index >= len(to) {
			valid = false
			return 0
		}
		return to[index]
	}
	for i, r := range records {
		merged := &m.config.Records[recordAt[i]]
		for _, alternatives := range r.Inputs {
			for j, input := range alternatives {
				alternatives[j].Record = move(input.Record, recordAt)
			}
			merged.Inputs = append(merged.Inputs, alternatives)
		}
		for _, result := range r.Results {
			result.Layer = move(result.Layer, layerAt)
			merged.Results = append(merged.Results, result)
		}
		for _, chain := range r.Chains {
			for j, layer := range chain.Layers {
				chain.Layers[j] = move(layer, layerAt)
			}
			merged.Chains = append(merged.Chains, chain)
		}
	}
	if !valid {
		return errInvalidCache
	}
	return nil
}

// addLayers returns the index of each of the image's layers. It annotates them as BuildKit does those of an inline cache.
func (m *mergedCache) addLayers(image imageConfig) (indexes []int) {
	history := slices.DeleteFunc(slices.Clone(image.History), func(h historyEntry) bool { return h.EmptyLayer })
	parent := -1
	for i, blob := range image.layers {
		annotations := map[string]string{}
		maps.Copy(annotations, blob.Annotations)
		annotations["containerd.io/uncompressed"] = image.RootFS.DiffIDs[i].String()
		if i < len(history) && history[i].Created != "" {
			annotations["buildkit/createdat"] = history[i].Created
		}
		if i < len(history) && history[i].CreatedBy != "" {
			annotations["buildkit/description"] = history[i].CreatedBy
		}
		blob.Annotations = annotations
		if !slices.ContainsFunc(m.blobs, func(known oci.Descriptor) bool { return known.Digest == blob.Digest }) {
			m.blobs = append(m.blobs, blob)
		}
		m.config.Layers = append(m.config.Layers, cacheLayer{Blob: blob.Digest, Parent: parent})
		parent = len(m.config.Layers) - 1
		indexes = append(indexes, parent)
	}
	return indexes
}

// placeRecords returns the index of each record. A record without inputs must occur only once, because BuildKit
// before 0.25 identifies it by its digest. Later versions also unite the other equal records.
func (m *mergedCache) placeRecords(records []cacheRecord) (indexes []int) {
	for _, r := range records {
		index := -1
		if len(r.Inputs) == 0 {
			index = slices.IndexFunc(m.config.Records, func(known cacheRecord) bool { return known.Digest == r.Digest && len(known.Inputs) == 0 })
		}
		if index < 0 {
			index = len(m.config.Records)
			m.config.Records = append(m.config.Records, cacheRecord{Digest: r.Digest})
		}
		indexes = append(indexes, index)
	}
	return indexes
}

// mergeCaches returns the manifest of the merged caches, and the blob that it needs besides their layers.
func mergeCaches(caches []storedCache) (manifest, config document, err error) {
	var m mergedCache
	for _, c := range caches {
		err = m.add(c.image)
		if err != nil {
			return document{}, document{}, err
		}
	}
	config = jsonDocument(buildjob.CacheConfigType, m.config)
	if len(config.data) > maxCacheConfig {
		return document{}, document{}, errors.New("they have more records than BuildKit reads from one manifest")
	}
	last := oci.Descriptor{MediaType: config.mediaType, Digest: digest.Digest(config.digest), Size: int64(len(config.data))}
	index := oci.Index{
		Versioned: specs.Versioned{SchemaVersion: 2}, MediaType: oci.MediaTypeImageIndex, ArtifactType: buildjob.MergedCacheType,
		Manifests: append(m.blobs, last),
	}
	return jsonDocument(index.MediaType, index), config, nil
}

func jsonDocument(mediaType string, value any) document {
	data, _ := json.Marshal(value) // strings and numbers always encode
	return document{mediaType: mediaType, digest: digest.FromBytes(data).String(), data: data}
}

// pushMerged stores the merged caches without a tag, and returns the manifest's digest.
func (b *builder) pushMerged(ctx context.Context, caches []storedCache) (string, error) {
	manifest, config, err := mergeCaches(caches)
	if err != nil {
		return "", err
	}
	err = b.retry(ctx, func() error {
		err := b.registry.putBlob(ctx, b.path, config)
		if err != nil {
			return err
		}
		return b.registry.tag(ctx, b.path, manifest.digest, manifest)
	}, unavailable)
	return manifest.digest, err
}
