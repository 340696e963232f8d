package runimage

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestWhatANameMeans(t *testing.T) {
	const cluster = ci.RegistryHost + "/shop/api"
	for name, c := range map[string]struct {
		result ci.ImageResult
		pull   ci.PullPolicy
		// container is the reference of a step's image, and base its entry for a builder, or "-".
		container, base string
	}{
		"built":                       {ci.ImageResult{Name: "app:1", ID: "id"}, "", "local", ""},
		"built, with pull always":     {ci.ImageResult{Name: "app:1", ID: "id"}, ci.PullAlways, "app:1", ""},
		"built and pushed":            {ci.ImageResult{Name: "app:1", ID: "id", Pushed: "app@one"}, "", "local", "one"},
		"pushed, with pull always":    {ci.ImageResult{Name: "app:1", ID: "id", Pushed: "app@one"}, ci.PullAlways, "app@one", "one"},
		"pushed and removed":          {ci.ImageResult{Name: "app:1", Pushed: "app@one"}, "", "app@one", "one"},
		"pushed and rebuilt":          {ci.ImageResult{Name: "app:1", ID: "id", PushedBefore: "app@one"}, "", "local", ""},
		"pulled":                      {ci.ImageResult{Name: "app:1", ID: "id", Pulled: "app@one"}, "", "app@one", "one"},
		"pulled, with pull always":    {ci.ImageResult{Name: "app:1", ID: "id", Pulled: "app@one"}, ci.PullAlways, "app:1", "one"},
		"built and removed":           {ci.ImageResult{Name: "app:1"}, "", "app:1", "-"},
		"lost":                        {ci.ImageResult{Name: "app:1", Lost: true, PushedBefore: "app@one"}, "", "local", ""},
		"built for the cluster":       {ci.ImageResult{Name: cluster + ":1", ID: "id"}, "", "local", ""},
		"pushed to the cluster":       {ci.ImageResult{Name: cluster + ":1", ID: "id", Pushed: cluster + "@one"}, "", cluster + "@one", "one"},
		"pushed elsewhere by a build": {ci.ImageResult{Name: "app:1", ID: "one", Pulled: cluster + "@one", Pushed: "app@two"}, "", "app@two", "two"},
	} {
		t.Run(name, func(t *testing.T) {
			inherited := []ci.InheritedImage{{Result: c.result}}
			local := map[string]string{}
			for _, image := range RunBy(&ci.Step{Image: c.result.Name, Pull: c.pull}, inherited) {
				local[image.Result.Name] = "local"
			}
			container, _ := ForContainer(c.result.Name, c.pull, inherited, local)
			base, listed := ForBuild(inherited)[FullName(c.result.Name)]
			if !listed {
				base = "-"
			}
			if container != c.container || base != c.base {
				t.Errorf("a container runs %q, and a build reads %q; want %q and %q", container, base, c.container, c.base)
			}
		})
	}
}

func TestDroppedNamesOfTheRunFailLaterSteps(t *testing.T) {
	for name, c := range map[string]struct {
		last  ci.ImageResult
		fails bool
	}{
		"built":  {ci.ImageResult{Name: "app:1", ID: "id"}, true},
		"pulled": {ci.ImageResult{Name: "app:1", ID: "id", Pulled: "app@digest"}, false},
	} {
		results := append(make([]ci.ImageResult, MaxResults), c.last)
		stored := WithinLimits(WithinLimits(results)) // by the agent, and by the coordinator
		err := CheckAllPassedOn([]ci.InheritedImage{{Step: "build", Result: stored[MaxResults]}})
		if (err != nil) != c.fails {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
