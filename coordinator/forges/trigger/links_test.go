package trigger_test

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestWhoMayLink(t *testing.T) {
	run(t, onPull, func(b *bed) {
		owner := b.forge.Grant(repo, "owner", forge.PermissionAdmin)
		for name, c := range map[string]struct {
			links.LinkRequest
			want ci.Kind
		}{
			"no token":           {links.LinkRequest{URL: repoURL}, ci.Forbidden},
			"a writer":           {links.LinkRequest{URL: repoURL, ForgeToken: "token-of-maintainer"}, ci.Forbidden},
			"missing repository": {links.LinkRequest{URL: repoURL + "x", ForgeToken: owner}, ci.Forbidden},
			"local path":         {links.LinkRequest{URL: "/srv/repo"}, ci.Forbidden},
			"password":           {links.LinkRequest{URL: "https://a:b@forge.test/" + repo, ForgeToken: owner}, ci.Invalid},
			"outside directory":  {links.LinkRequest{URL: repoURL, ForgeToken: owner, Dir: "a/../.."}, ci.Invalid},
			"another server":     {links.LinkRequest{URL: "https://other.test/" + repo, Forge: "gitea"}, ci.Invalid},
			"tenant's interval":  {links.LinkRequest{URL: repoURL, ForgeToken: owner, Poll: time.Second}, ci.Forbidden},
			"short interval":     {links.LinkRequest{URL: repoURL, ForgeToken: owner, Poll: time.Millisecond}, ci.Invalid},
		} {
			c.Tenant = "shop"
			if _, err := b.links.Link(b.Context(), c.LinkRequest); err == nil || ci.KindOf(err) != c.want {
				b.Errorf("%s: %v", name, err)
			}
		}
		if len(b.store.View().Repos())+len(b.forge.Hooks(repo)) != 0 {
			b.Error("a refused request left a link or a webhook")
		}
		if r := b.link(func(r *links.LinkRequest) { r.ClusterAdmin, r.ForgeToken = false, owner }); !r.Ready {
			b.Errorf("the link is %+v", r)
		}
	})
}

func TestWebhookFollowsItsLinks(t *testing.T) {
	run(t, onPull, func(b *bed) {
		first := b.link()
		second := b.link(func(r *links.LinkRequest) { r.Tenant = "bank" })
		b.elect("https://new.test")
		b.pass(time.Second)
		_, err := b.links.AddForge(b.Context(), links.ForgeRequest{Kind: "gitea", URL: "https://forge.test", Credential: "new", WebhookSecret: secret + "2"})
		b.check(err)
		b.pass(links.DefaultBackstop)
		for _, r := range []*ci.Repo{first, second} {
			if hooks := b.forge.Hooks(repo); len(hooks) != 1 || hooks["https://new.test/hooks/gitea"] != secret+"2" {
				b.Errorf("webhooks: %v", hooks)
			}
			_, err := b.links.Unlink(b.Context(), ci.System, b.store.View().Repo(r.ID))
			b.check(err)
		}
		if hooks := b.forge.Hooks(repo); len(hooks) != 0 {
			b.Errorf("webhooks after the last unlink: %v", hooks)
		}
	})
}

func TestAnotherRepositoryOfTheSameNameStartsNothing(t *testing.T) {
	run(t, onPull, func(b *bed) {
		b.link()
		b.pass(time.Minute)
		b.forge.AddRepo(repo)
		b.push("main", files{ciFile: "on: push" + steps})
		b.last(0)
		b.wantOutcome("not the repository that was linked")
	})
}

func TestWebhookAnswers(t *testing.T) {
	run(t, files{ciFile: "on: push" + steps}, func(b *bed) {
		r := b.link()
		event := b.forge.Push(repo, "main", files{"a": "1"})
		want := func(what string, got, want int) {
			b.Helper()
			if got != want {
				b.Errorf("%s: status %d, want %d", what, got, want)
			}
		}
		header, body := forgetest.Sign(event, secret)
		want("wrong secret", b.post(forgetest.Sign(event, "another")), http.StatusUnauthorized)
		want("unsigned garbage", b.post(http.Header{}, []byte("{")), http.StatusUnauthorized)
		want("largest body", b.post(header, make([]byte, forge.MaxWebhookSize)), http.StatusUnauthorized)
		want("too large", b.post(header, make([]byte, forge.MaxWebhookSize+1)), http.StatusRequestEntityTooLarge)
		for path, status := range map[string]int{"/hooks/gitea": http.StatusRequestEntityTooLarge, "/hooks/none": http.StatusNotFound} {
			size := map[bool]int{true: forge.MaxWebhookSize + 1}[status != http.StatusNotFound]
			res := httptest.NewRecorder() // without a Content-Length
			b.hooks.ServeHTTP(res, httptest.NewRequest(http.MethodPost, path, io.MultiReader(bytes.NewReader(make([]byte, size)))))
			want(path, res.Code, status)
		}
		other := event
		other.Repo, other.RepoID = "acme/other", 999
		want("not linked", b.post(forgetest.Sign(other, secret)), http.StatusOK)
		b.setLoss(func(state.Op) (bool, bool) { return true, false })
		want("no leader", b.post(header, body), http.StatusServiceUnavailable)
		b.setLoss(nil)
		if stored := b.store.View().Deliveries(r.ID); len(stored) != 0 {
			b.Fatalf("stored: %+v", stored[0])
		}
		b.check(b.tasks.Stop())
		want("valid", b.post(header, body), http.StatusAccepted)
		want("duplicate", b.post(header, body), http.StatusAccepted)
		if pending := b.store.View().PendingDeliveries(r.ID); len(pending) != 1 {
			b.Errorf("%d deliveries were stored before the answer", len(pending))
		}
	})
}
