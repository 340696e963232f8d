package registry

import (
	"cmp"
	"encoding/json"
	"mime"
	"slices"
	"strings"

	"github.com/opencontainers/go-digest"
	oci "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/slipway-ci/slipway/shared/builds/buildjob"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	maxManifest   = 4 << 20
	maxReferences = 2000

	dockerManifest = "application/vnd.docker.distribution.manifest.v2+json"
	dockerList     = "application/vnd.docker.distribution.manifest.list.v2+json"
	dockerLayer    = "application/vnd.docker.image.rootfs.diff.tar"
)

func isImage(mediaType string) bool {
	return mediaType == oci.MediaTypeImageManifest || mediaType == dockerManifest
}

func isIndex(mediaType string) bool {
	return mediaType == oci.MediaTypeImageIndex || mediaType == dockerList
}

func isLayer(mediaType string) bool {
	return strings.HasPrefix(mediaType, oci.MediaTypeImageLayer) || strings.HasPrefix(mediaType, dockerLayer)
}

// link is a manifest's reference to a blob or to another manifest.
type link struct {
	digest digest.Digest
	size   int64
	// foreign marks a layer with URLs of its own, which clients need not push.
	foreign bool
}

// document is what the registry reads from a manifest.
type document struct {
	mediaType    string
	artifactType string
	annotations  map[string]string
	subject      digest.Digest
	blobs        []link
	children     []link
	// mergedCache marks a manifest of buildjob.MergedCacheType. Its blobs leave out the layers.
	mergedCache bool
}

func invalidManifest(format string, args ...any) error {
	return refusal(ci.Invalid, codeManifestInvalid, format, args...)
}

// parseManifest accepts only the four media types of images and indexes, because it is served with that type.
func parseManifest(contentType string, body []byte) (document, error) {
	var m struct {
		SchemaVersion int               `json:"schemaVersion"`
		MediaType     string            `json:"mediaType"`
		ArtifactType  string            `json:"artifactType"`
		Config        *oci.Descriptor   `json:"config"`
		Layers        []oci.Descriptor  `json:"layers"`
		Manifests     []oci.Descriptor  `json:"manifests"`
		Subject       *oci.Descriptor   `json:"subject"`
		Annotations   map[string]string `json:"annotations"`
	}
	if err := json.Unmarshal(body, &m); err != nil {
		return document{}, invalidManifest("cannot parse the manifest: %w", err)
	}
	declared, _, _ := mime.ParseMediaType(contentType) // empty if it is malformed
	doc := document{mediaType: cmp.Or(m.MediaType, declared), artifactType: m.ArtifactType, annotations: m.Annotations}
	index := isIndex(doc.mediaType)
	switch {
	case m.SchemaVersion != 2 || !index && !isImage(doc.mediaType):
		return document{}, invalidManifest("unsupported manifest of type %q and schema version %d; push an OCI or Docker schema 2 image or index",
			ci.Cut(doc.mediaType, 100), m.SchemaVersion)
	case (isImage(declared) || isIndex(declared)) && declared != doc.mediaType:
		return document{}, invalidManifest("the manifest has the mediaType %s, but the Content-Type %s", doc.mediaType, declared)
	case index && (m.Config != nil || len(m.Layers) > 0):
		return document{}, invalidManifest("an index cannot have a config or layers")
	case !index && (m.Config == nil || len(m.Manifests) > 0):
		return document{}, invalidManifest("an image manifest must have a config, and cannot list manifests")
	case len(m.Layers)+len(m.Manifests) > maxReferences:
		return document{}, invalidManifest("the manifest has %d entries; the limit is %d", len(m.Layers)+len(m.Manifests), maxReferences)
	}
	entries := m.Manifests
	doc.mergedCache = index && m.ArtifactType == buildjob.MergedCacheType
	if doc.mergedCache {
		entries = slices.DeleteFunc(entries, func(e oci.Descriptor) bool { return isLayer(e.MediaType) })
	}
	if !index {
		entries = append([]oci.Descriptor{*m.Config}, m.Layers...)
		doc.artifactType = cmp.Or(m.ArtifactType, m.Config.MediaType)
	}
	for _, e := range entries {
		if e.Digest.Validate() != nil || e.Size < 0 {
			return document{}, invalidManifest("the manifest has an entry with an invalid digest or size: %q, %d",
				ci.Cut(string(e.Digest), 200), e.Size)
		}
		// BuildKit's cache is an index that lists blobs.
		if index && (isImage(e.MediaType) || isIndex(e.MediaType) || e.MediaType == "") {
			doc.children = append(doc.children, link{digest: e.Digest, size: e.Size})
		} else {
			doc.blobs = append(doc.blobs, link{e.Digest, e.Size, len(e.URLs) > 0})
		}
	}
	if m.Subject != nil {
		if doc.subject = m.Subject.Digest; doc.subject.Validate() != nil {
			return document{}, invalidManifest("the manifest's subject has the invalid digest %q", ci.Cut(string(doc.subject), 200))
		}
	}
	return doc, nil
}

// references returns the digests of the blobs and manifests that the document needs.
func (d document) references() (list []digest.Digest) {
	for _, links := range [][]link{d.blobs, d.children} {
		for _, l := range links {
			list = append(list, l.digest)
		}
	}
	return list
}
