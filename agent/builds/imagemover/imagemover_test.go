package imagemover

import (
	"fmt"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/agent/builds/engineapi"
	"github.com/slipway-ci/slipway/agent/builds/imagenames"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
)

func TestReadBy(t *testing.T) {
	images := []ci.InheritedImage{{Result: ci.ImageResult{Name: "app:latest"}}, {Result: ci.ImageResult{Name: "acme/tools:2"}}}
	for dockerfile, want := range map[string]string{
		"FROM node:22":         "",
		"FROM node:${VERSION}": "",
		"from --platform=linux/amd64 docker.io/library/app": "app:latest",
		"FROM node\nCOPY --from=acme/tools:2 /a /a":         "acme/tools:2",
		"FROM node\nRUN --mount=from=app,target=/a ls":      "app:latest",
		"FROM \"acme/tools:$V\"":                            "acme/tools:2",
		"ARG BASE\nFROM ${BASE}":                            "app:latest acme/tools:2",
	} {
		var got []string
		for _, image := range ReadBy(dockerfile, images) {
			got = append(got, image.Result.Name)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%q reads %q, want %q", dockerfile, got, want)
		}
	}
}

func TestOnlyPulledNamesOutliveAScript(t *testing.T) {
	r := &imagenames.Record{Names: map[string]imagenames.Binding{"acme/pushed:1": {ID: "id"}, "redis:8": {ID: "id", Pulled: "redis@digest"}}}
	for tag, want := range map[string]bool{"redis:8": true, "pulled-earlier:1": true, "acme/pushed:1": false, ci.RegistryHost + "/t/app:1": false} {
		if outlives(r, tag, true) != want {
			t.Errorf("%s outlives its step: %v", tag, !want)
		}
	}
	unbound := engineapi.Image{ID: "sha256:1", RepoDigests: []string{"canceled@sha256:1"}}
	if outlives(r, "canceled:1", hasBeenPulled(unbound, "canceled:1")) {
		t.Error("a name without a registry outlives its step")
	}
}

func TestCommitSaysWhenThereAreTooManyNames(t *testing.T) {
	m := New(Config{Records: imagenames.Dir(t.TempDir())})
	r := &imagenames.Record{ID: "a", Run: "r", Step: "build", Names: map[string]imagenames.Binding{
		"inherited:1": {ID: "other"},
		"z-built:1":   {ID: "built", Own: true},
	}}
	for i := range runimage.MaxResults {
		r.Names[fmt.Sprintf("pulled:%d", i)] = imagenames.Binding{ID: "pulled", Pulled: "pulled@digest", Own: true}
	}
	err := m.cfg.Records.Write(r)
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		results, err := m.Commit(t.Context(), "a", Ending{Passes: true, EngineLost: true})
		if err != nil || len(results) != runimage.MaxResults+1 {
			t.Fatalf("%d results, %v", len(results), err)
		}
		if results[0] != (ci.ImageResult{Name: "z-built:1", ID: "built", Immovable: true}) || results[runimage.MaxResults].Name != "" {
			t.Errorf("the results begin with %+v and end with %+v", results[0], results[runimage.MaxResults])
		}
	}
}
