package promotion

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestBindingMatches(t *testing.T) {
	const url = "https://forge.test/acme/api"
	for _, c := range []struct {
		bound Binding
		link  ci.Repo
		want  bool
	}{
		{Binding{Repo: "a", URL: url}, ci.Repo{ID: "a", URL: url + "-renamed"}, true},
		{Binding{Repo: "a", URL: url}, ci.Repo{ID: "b", URL: url + ".git"}, true},
		{Binding{Repo: "a", URL: url}, ci.Repo{ID: "b", URL: url + "-docs"}, false},
		{Binding{Repo: "a", URL: url}, ci.Repo{ID: "b", URL: url, Dir: "web"}, false},
		{Binding{Repo: "a", URL: url, AnyDir: true}, ci.Repo{ID: "b", URL: url, Dir: "web"}, true},
		{Binding{Repo: "a", URL: "/srv/api"}, ci.Repo{ID: "b", URL: "/srv/api"}, true},
		{Binding{Repo: "a", URL: "/srv/api"}, ci.Repo{ID: "b", URL: "/srv/handbook"}, false},
	} {
		if got := c.bound.Matches(&c.link); got != c.want {
			t.Errorf("%+v matches %s in %q: %v", c.bound, c.link.URL, c.link.Dir, got)
		}
	}
}
