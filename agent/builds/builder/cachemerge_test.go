package builder

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/opencontainers/go-digest"
	oci "github.com/opencontainers/image-spec/specs-go/v1"
)

func cacheOf(records string, layers ...digest.Digest) storedCache {
	image := imageConfig{InlineCache: []byte(records), RootFS: oci.RootFS{DiffIDs: layers}}
	for _, layer := range layers {
		image.layers = append(image.layers, oci.Descriptor{Digest: layer})
	}
	return storedCache{image: image}
}

func TestMergeCaches(t *testing.T) {
	image := cacheOf(`[{"digest":"from"},{"digest":"run","inputs":[[{"link":0}]]},
		{"digest":"copy","inputs":[[{"link":0}],[{"link":1,"selector":"s"}]],"layers":[{"layer":1}]}]`, "base", "app")
	stage := cacheOf(`[{"digest":"run","inputs":[[{"link":1}]],"layers":[{"layer":1}],"chains":[{"layers":[1,0]}]},{"digest":"from"}]`, "base", "deps")
	manifest, config, err := mergeCaches([]storedCache{image, {}, stage})
	if err != nil {
		t.Fatal(err)
	}
	var got cacheConfig
	var index oci.Index
	err = errors.Join(json.Unmarshal(config.data, &got), json.Unmarshal(manifest.data, &index))
	if err != nil {
		t.Fatal(err)
	}
	want := cacheConfig{
		Layers: []cacheLayer{{"base", -1}, {"app", 0}, {"base", -1}, {"deps", 2}},
		Records: []cacheRecord{
			{Digest: "from"},
			{Digest: "run", Inputs: [][]cacheInput{{{Record: 0}}}},
			{Digest: "copy", Inputs: [][]cacheInput{{{Record: 0}}, {{Record: 1, Selector: "s"}}}, Results: []cacheResult{{Layer: 1}}},
			{Digest: "run", Inputs: [][]cacheInput{{{Record: 0}}}, Results: []cacheResult{{Layer: 3}}, Chains: []cacheChain{{Layers: []int{3, 2}}}},
		},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	var blobs []string
	for _, entry := range index.Manifests {
		blobs = append(blobs, entry.Digest.String())
	}
	if diff := cmp.Diff([]string{"base", "app", "deps", config.digest}, blobs); diff != "" {
		t.Error(diff)
	}
}

// An index that is out of range would otherwise name a part of another cache.
func TestMergeCachesRefusesIndexesOutOfRange(t *testing.T) {
	for name, records := range map[string]string{
		"record":           `[{"digest":"run","inputs":[[{"link":1}]]}]`,
		"layer":            `[{"digest":"run","layers":[{"layer":-1}]}]`,
		"layer of a chain": `[{"digest":"run","chains":[{"layers":[1]}]}]`,
	} {
		other := cacheOf(`[{"digest":"from"}]`, "other")
		_, _, err := mergeCaches([]storedCache{other, cacheOf(records, "base"), other})
		if !errors.Is(err, errInvalidCache) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
