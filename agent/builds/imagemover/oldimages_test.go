package imagemover

import (
	"fmt"
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/agent/builds/engineapi"
	"github.com/slipway-ci/slipway/agent/builds/imagenames"
)

// Each step leaves one image, and names the first one again.
func TestOldImagesAreBounded(t *testing.T) {
	for name, c := range map[string]struct {
		image func(id string) engineapi.Image
		limit int
	}{
		"a tag for each commit": {func(id string) engineapi.Image { return engineapi.Image{RepoTags: []string{cacheName("app:"+id, id)}} }, maxOldPerRepository},
		"pulled tags":           {func(id string) engineapi.Image { return engineapi.Image{RepoTags: []string{"app:" + id}} }, maxOldPerRepository},
		"pulled digests":        {func(id string) engineapi.Image { return engineapi.Image{RepoDigests: []string{"app@" + id}} }, maxOldPerRepository},
		"no name":               {func(string) engineapi.Image { return engineapi.Image{RepoTags: []string{"<none>:<none>"}} }, maxOldPerRepository},
		"older cache names":     {func(id string) engineapi.Image { return engineapi.Image{RepoTags: []string{"slipway-cache:" + id}} }, maxOldPerRepository},
		"many repositories":     {func(id string) engineapi.Image { return engineapi.Image{RepoTags: []string{id + ":1"}} }, maxOld},
	} {
		t.Run(name, func(t *testing.T) {
			images := []engineapi.Image{{ID: "held", RepoTags: []string{imagenames.HoldRepository + ":waiting-1"}}}
			var recent []string
			has := func(id string) bool {
				return slices.ContainsFunc(images, func(image engineapi.Image) bool { return image.ID == id })
			}
			for step := range 2 * maxOld {
				image := c.image(fmt.Sprint("id", step))
				image.ID = fmt.Sprint("id", step)
				images = append(images, image)
				recent = byUse(images, recent, &imagenames.Record{Names: map[string]imagenames.Binding{"base:1": {ID: "id0"}}})
				for _, over := range surplus(images, recent) {
					images = slices.DeleteFunc(images, func(image engineapi.Image) bool { return image.ID == over.ID })
				}
				if !has("held") || !has("id0") || !has(image.ID) {
					t.Fatalf("after step %d, the engine has only %v", step, images)
				}
			}
			if len(images) != c.limit+1 {
				t.Errorf("the engine keeps %d images, want %d", len(images)-1, c.limit)
			}
		})
	}
}
