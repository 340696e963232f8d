package registry

import (
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/builds/lineage"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// linked returns the client of a protected run of a new link.
func (b *bed) linked(name string) client {
	b.do(&state.LinkRepo{Repo: ci.Repo{ID: ci.RepoID(name), Tenant: "shop", Name: name, URL: "https://example.com/" + name}})
	c, _ := b.attemptOf(ci.TrustProtected, &ci.Trigger{Repo: ci.RepoID(name), File: "ci.yaml"})
	return c
}

func TestTagBelongsToTheLinkThatFirstSetIt(t *testing.T) {
	b := newBed(t)
	images := b.linked("images")
	docs := b.linked("docs")
	want := func(after, owner string) {
		t.Helper()
		image, err := b.node(t.Context()).Describe(t.Context(), b.shop(), ci.RegistryHost+"/shop/base:stable")
		got := ""
		for _, o := range image.Origins {
			got += o.TakenFrom
		}
		if err != nil || len(image.Origins) == 0 || got != owner {
			t.Fatalf("after %s, want the tag taken from %q: %+v, %v", after, owner, image, err)
		}
	}
	images.push("shop/base", "stable", "1")
	docs.push("shop/base", "stable", "1")
	want("a push that moves nothing", "")
	docs.push("shop/base", "stable", "2")
	docs.push("shop/base", "stable", "2")
	want("a repeated move", "images")
	docs.send("DELETE", "shop/base/manifests/stable", "").want(202)
	docs.push("shop/base", "stable", "1")
	want("a deletion and a return to an old image", "images")
	images.push("shop/base", "stable", "1")
	want("the owner's push", "")
	b.do(&state.AssignTag{Tag: "base:stable", Repo: "docs"})
	images.push("shop/base", "stable", "3")
	want("an assignment", "docs")
}

func TestLayerCacheStaysInItsRepository(t *testing.T) {
	b := newBed(t)
	app := b.linked("app")
	app.push("shop/api", "cache-protected", "own")
	app.send("GET", "shop/api/manifests/cache-protected", "").want(200)
	b.linked("docs").push("shop/api", "cache-protected", "forged")
	app.send("GET", "shop/api/manifests/cache-protected", "").want(404, "layer cache of docs")
}

func TestOriginPassesThroughAScriptsImage(t *testing.T) {
	b := newBed(t)
	system := b.linked("system")
	root := system.push("shop/root", "stable", "1")
	runtime := b.linked("runtime")
	runtime.send("GET", "shop/root/manifests/stable", "").want(200)
	// The next run finds that tag on its engine, and asks the registry nothing.
	runtime = b.linked("runtime")
	app := runtime.push("shop/app", "v1", "1", "2")

	release := &service.Release{Image: ci.RegistryHost + "/shop/app:v1"}
	err := lineage.Trace(t.Context(), b.node(t.Context()), b.shop(), release)
	var got []string
	for _, image := range release.Images {
		got = append(got, image.Digest, image.Origins[0].Repo)
	}
	if err != nil || !slices.Equal(got, []string{sum(app), "runtime", sum(root), "system"}) {
		t.Errorf("the release was made from %v, %v", got, err)
	}
	if release.Digest != ci.RegistryHost+"/shop/app@"+sum(app) {
		t.Errorf("the release runs %q", release.Digest)
	}
}
