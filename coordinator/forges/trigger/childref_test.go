package trigger

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestChildRef(t *testing.T) {
	t.Parallel()
	const url = "https://forge.test/acme/api.git"
	link := &ci.Repo{ID: "api", Tenant: "shop", Name: "acme/api", URL: url}
	for name, c := range map[string]struct {
		source        ci.Source
		ref           string
		want, refusal string
	}{
		"another repository":     {source: ci.Source{Repo: "https://forge.test/acme/web.git", SHA: "abc"}},
		"a named ref":            {source: ci.Source{Repo: url, SHA: "abc"}, ref: "main", want: "main"},
		"an unchanged work tree": {source: ci.Source{Repo: url, SHA: "abc", Archive: "a"}, want: "abc"},
		"local changes":          {source: ci.Source{Repo: url, SHA: "abc", Archive: "a", Dirty: true}, refusal: "local changes"},
		"without an origin":      {source: ci.Source{SHA: "abc", Archive: "a", Dirty: true}, refusal: "local changes"},
	} {
		got, err := childRef(state.New().View(), &ci.Run{Tenant: "shop", Source: c.source}, link, ci.ChildRun{Workflow: "unit", Ref: c.ref})
		if got != c.want || (err == nil) != (c.refusal == "") || (err != nil && !strings.Contains(err.Error(), c.refusal)) {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
	}
}
