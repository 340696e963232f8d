package registry

import (
	"testing"

	"github.com/opencontainers/go-digest"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestResolveFor(t *testing.T) {
	b := newBed(t)
	stable := digest.FromString(b.linked("images").push("shop/base", "stable", "1")).String()
	member, _ := b.attempt(ci.TrustMember)
	draft := digest.FromString(member.push("shop/base", "draft", "2")).String()
	for name, c := range map[string]struct {
		tenant      ci.TenantID
		trust       ci.Trust
		image, want string
	}{
		"a protected tag":                    {"shop", ci.TrustProtected, "shop/base:stable", stable},
		"a member's tag":                     {"shop", ci.TrustMember, "shop/base:draft", draft},
		"a member's tag for a protected run": {"shop", ci.TrustProtected, "shop/base:draft", ""},
		"a digest":                           {"shop", ci.TrustProtected, "shop/base@" + draft, draft},
		"a missing tag":                      {"shop", ci.TrustMember, "shop/base", ""},
		"a fork":                             {"shop", ci.TrustUntrusted, "shop/base@" + stable, ""},
		"another tenant":                     {"other", ci.TrustProtected, "shop/base@" + stable, ""},
	} {
		run := &ci.Run{ID: "run", Tenant: c.tenant, Trust: c.trust}
		got, err := b.node(t.Context()).ResolveFor(t.Context(), run, ci.RegistryHost+"/"+c.image)
		if (err != nil) != (c.want == "") || (err == nil && got != c.want) {
			t.Errorf("%s: %q, %v, want %q", name, got, err, c.want)
		}
	}
}
