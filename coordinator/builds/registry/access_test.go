package registry

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

const web = "shop/web"

func TestRoles(t *testing.T) {
	b := newBed(t)
	image := b.member.push(web, "v1", "config")
	b.viewer.get(web, "v1").want(200, image)
	b.viewer.send("POST", web+"/blobs/uploads/", "").want(403, "needs the role member")
	b.viewer.put(web, "v2", image).want(403, "DENIED")
	b.viewer.send("DELETE", web+"/manifests/v1", "").want(403)
	b.member.send("DELETE", web+"/blobs/"+sum("config"), "").want(403, "needs the role admin")
	b.member.send("POST", "web/blobs/uploads/", "").want(403, "use HOST/shop/web")

	anonymous := client{b, nil, (*Registry).UserHandler}
	if res := anonymous.send("GET", "", "").want(401); !strings.HasPrefix(res.Header().Get("WWW-Authenticate"), "Basic") {
		t.Errorf("the challenge is %q", res.Header().Get("WWW-Authenticate"))
	}
	anonymous.get(web, "v1").want(401)
}

func TestUserHasARolePerTenant(t *testing.T) {
	c := Caller{Role: ci.RoleAdmin, Access: &ci.Access{Rights: ci.Rights{Tenants: map[ci.TenantID]ci.Role{"a": "admin", "b": "viewer"}}}}
	for _, test := range []struct {
		request request
		allowed bool
	}{
		{request{action: change, tenant: "a", trust: ci.TrustProtected}, true},
		{request{action: pull, tenant: "b"}, true},
		{request{action: push, tenant: "b"}, false},
		{request{action: pull, tenant: "c"}, false},
	} {
		if err := decide(c, test.request); (err == nil) != test.allowed {
			t.Errorf("%+v: %v", test.request, err)
		}
	}
}

func TestTenantsAreSeparate(t *testing.T) {
	b := newBed(t)
	bank := b.user("admin", "bank")
	secret := bank.push("bank/web", "v1", "secret")
	b.admin.push(web, "v1", "config")
	step, _ := b.attempt(ci.TrustProtected)
	for _, c := range []client{b.admin, step, b.agent("a1", ci.HeaderRegistryTenant, "shop")} {
		existing := c.get("bank/web", "v1").want(403).Body.String()
		if missing := c.get("none/web", "v1").want(403).Body.String(); missing != existing {
			t.Errorf("the responses reveal which tenant exists: %s and %s", existing, missing)
		}
		c.get(web, sum(secret)).want(404)
		c.send("GET", web+"/blobs/"+sum("secret"), "").want(404)
		c.send("GET", "_catalog", "").want(200, `{"repositories":["shop/web"]}`)
	}
	b.admin.send("POST", web+"/blobs/uploads/?from=bank/web&mount="+sum("secret"), "").want(202)
	b.admin.send("POST", "shop/api/blobs/uploads/?from=shop/web&mount="+sum("config"), "").want(201)
	b.admin.put(web, "stolen", secret).want(400, "MANIFEST_BLOB_UNKNOWN")
	b.user("viewer", "").send("GET", "_catalog", "").want(200, `["bank/web","shop/web"]`)
}

func TestTagsRememberTrust(t *testing.T) {
	b := newBed(t)
	protected, _ := b.attempt(ci.TrustProtected)
	branch, _ := b.attempt(ci.TrustMember)
	squatter := branch.push(web, "cache-protected", "poison")
	protected.get(web, "cache-protected").want(404, "resolves only protected tags", "use the image's digest")
	protected.send("GET", web+"/tags/list", "").want(200, `"tags":[]`)
	protected.get(web, sum(squatter)).want(200)

	reviewed := protected.push(web, "cache-protected", "reviewed")
	for _, c := range []client{branch, b.member} {
		c.get(web, "cache-protected").want(200, reviewed)
		c.put(web, "cache-protected", squatter).want(403, "is protected")
		c.send("DELETE", web+"/manifests/cache-protected", "").want(403, "is protected")
		c.put(web, "mine", reviewed).want(201) // must not lower the image's trust
		c.send("DELETE", web+"/manifests/"+sum(reviewed), "").want(403, "is protected")
	}

	// A member's write that passed its check before the protected push stays invisible.
	late := repository{b.nodes[0].space(b.shop(), ""), Caller{Role: ci.RoleMember}, "web"}
	if err := late.writeTag(t.Context(), "cache-protected", describe("", squatter).Digest); err != nil {
		t.Fatal(err)
	}
	protected.get(web, "cache-protected").want(200, reviewed)
	b.admin.send("DELETE", web+"/manifests/cache-protected", "").want(202)
	b.viewer.get(web, "cache-protected").want(404)

	branch.pushBlob(web, "forged")
	branch.put(web, "", signatureOf(reviewed, "forged")).want(201)
	branch.send("GET", web+"/referrers/"+sum(reviewed), "").want(200, "example/signature")
	protected.send("GET", web+"/referrers/"+sum(reviewed), "").want(200, `"manifests":[]`)
}

func TestForkHasItsOwnNamespace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t)
		private := b.admin.push(web, "v1", "private")
		fork, finish := b.attempt(ci.TrustUntrusted)
		other, _ := b.attempt(ci.TrustUntrusted)
		fork.get(web, "v1").want(404, "only the images that it has pushed")
		fork.get(web, sum(private)).want(404)
		fork.send("HEAD", web+"/blobs/"+sum("private"), "").want(404)
		fork.send("GET", "_catalog", "").want(200, "[]")

		own := fork.push(web, "v1", "fork")
		fork.get(web, "v1").want(200, own)
		b.viewer.get(web, "v1").want(200, private)
		for _, c := range []client{other, b.admin, b.agent("a1", ci.HeaderRegistryTenant, "shop")} {
			c.get(web, sum(own)).want(404)
			c.send("GET", web+"/blobs/"+sum("fork"), "").want(404)
		}

		time.Sleep(2 * DefaultRetention)
		b.collect(true)
		fork.get(web, "v1").want(200)
		finish()
		time.Sleep(runGracePeriod)
		if done := b.collect(false); done.Images != 1 || len(b.keys("/forks/")) != 0 {
			t.Errorf("collected %+v, and left %q", done, b.keys("/forks/"))
		}
	})
}

func TestAgentsActOnlyForTheirWork(t *testing.T) {
	b := newBed(t)
	image := b.member.push(web, "v1", "config")
	step, finish := b.attempt(ci.TrustMember)
	attempt := step.header[ci.HeaderRegistryAttempt]
	b.agent("a2", ci.HeaderRegistryAttempt, attempt).get(web, "v1").want(403, "does not hold attempt")
	b.agent("unknown", ci.HeaderRegistryTenant, "shop").get(web, "v1").want(403)
	b.agent("a1", "Other", "x").get(web, "v1").want(400, "exactly one")
	step.send("GET", web+"/manifests/v1", "", ci.HeaderRegistryTenant, "shop").want(400, "exactly one")

	host := b.agent("a1", ci.HeaderRegistryTenant, "shop")
	host.get(web, "v1").want(200)
	host.put(web, "v2", image).want(403, "may only pull")

	b.do(&state.CreatePool{Pool: ci.Pool{Name: "bank", Tenant: "bank"}})
	b.do(&state.CreateJoinToken{Token: ci.JoinToken{ID: "j", Hash: "h", Role: ci.NodeAgent, Pool: "bank", Uses: 1}, TTL: time.Hour})
	b.do(&state.AdmitNode{Node: ci.Node{ID: "a3", Role: ci.NodeAgent, Name: "a3", Key: "k"}, Hash: "h"})
	b.do(&state.RegisterAgent{Agent: ci.Agent{ID: "a3", Name: "a3", Slots: 1}})
	b.agent("a3", ci.HeaderRegistryTenant, "shop").get(web, "v1").want(403, "does not serve")
	b.agent("a3", ci.HeaderRegistryTenant, "bank").get("bank/web", "v1").want(404)

	// A follower learns of the attempt's end before it accepts a manifest.
	b.catchUp = func() error { finish(); return nil }
	step.put(web, "late", image).want(403, "does not hold attempt")
	b.catchUp = func() error { return ci.Errorf(ci.Unavailable, "no leader") }
	step.get(web, "v1").want(503)
	host.get(web, "v1").want(200)
}

func TestLaterTenantOfTheSameNameStartsEmpty(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t)
		b.admin.push(web, "v1", "config")
		before := len(b.keys("/images/shop/"))
		time.Sleep(2 * DefaultRetention)
		b.newCluster()
		b.admin.get(web, "v1").want(404)
		b.admin.send("HEAD", web+"/blobs/"+sum("config"), "").want(404)
		b.collect(true)
		if after := len(b.keys("/images/shop/")); after != before || before == 0 {
			t.Errorf("a restore could bring the old tenant back, but %d of its %d objects are left", after, before)
		}
	})
}

func TestResponsesAreHarmlessInABrowser(t *testing.T) {
	b := newBed(t)
	const page = "<html><script>alert(1)</script>"
	image := b.member.push(web, "v1", page)
	b.member.send("PUT", web+"/manifests/v2", image, "Content-Type", "text/html").want(201)
	untyped := strings.Replace(image, `"mediaType":"application/vnd.oci.image.manifest.v1+json",`, "", 1)
	b.member.send("PUT", web+"/manifests/v3", untyped, "Content-Type", "text/html").want(400, "unsupported manifest")
	for _, path := range []string{"/blobs/" + sum(page), "/manifests/v2", "/manifests/%3Cscript%3E", "/unknown"} {
		h := b.viewer.send("GET", web+path, "").Header()
		if !strings.HasPrefix(h.Get("Content-Type"), "application/") || h.Get("X-Content-Type-Options") != "nosniff" ||
			!strings.Contains(h.Get("Content-Security-Policy"), "sandbox") {
			t.Errorf("%s: %v", path, h)
		}
	}
	b.member.send("POST", web+"/blobs/uploads/", "", "Sec-Fetch-Site", "cross-site").want(403)
}

func TestUsersChangesAreAudited(t *testing.T) {
	b := newBed(t)
	first := b.member.push(web, "v1", "one")
	second := b.member.push(web, "v1", "two")
	step, _ := b.attempt(ci.TrustMember)
	step.push(web, "cache-member", "three")
	b.member.send("DELETE", web+"/manifests/"+sum(first), "").want(202)
	var got []string
	b.store.View().AuditAsc(func(_ state.AuditKey, e *ci.AuditEntry) bool {
		if strings.HasPrefix(e.Action, "image.") {
			got = append(got, strings.Join([]string{e.Actor.Name, e.Action, e.Before, e.After}, "|"))
		}
		return true
	})
	want := "member@shop|image.push||shop/web:v1@" + sum(first) +
		"\nmember@shop|image.push|shop/web:v1@" + sum(first) + "|shop/web:v1@" + sum(second) +
		"\nmember@shop|image.delete|shop/web@" + sum(first) + "|"
	if strings.Join(got, "\n") != want {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), want)
	}
}
