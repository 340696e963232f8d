package api

import (
	"encoding/xml"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestBadges(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	const name, file = `"><script>](x)&`, ".slipway/ci.yaml"
	b.do(&state.LinkRepo{Repo: ci.Repo{ID: "link", Tenant: "shop", Name: "shop", URL: "https://git.test/acme/shop", DefaultBranch: "main"}})
	b.do(&state.AdvanceRepo{ID: "link", Automation: &state.Automation{Workflows: []ci.RepoWorkflow{{File: file, Name: name}}}})
	set := func(enabled bool) *pb.Badge {
		var res pb.SetBadgeResponse
		b.ask("secret-ada", "BadgeService/SetBadge", &pb.SetBadgeRequest{Tenant: "shop", Workflow: file, Enabled: enabled}, &res)
		return res.GetBadge()
	}
	get := func(path, etag string) *httptest.ResponseRecorder {
		req, res := httptest.NewRequest(http.MethodGet, path, nil), httptest.NewRecorder()
		req.Header.Set("If-None-Match", etag)
		b.api.Handler().ServeHTTP(res, req)
		return res
	}
	b.call(http.StatusForbidden, b.user("mia", roles{"shop": ci.RoleMember}), "BadgeService/SetBadge",
		`{"tenant":"shop","workflow":"`+file+`","enabled":true}`)
	b.call(http.StatusNotFound, "secret-ada", "BadgeService/SetBadge", `{"tenant":"shop","workflow":"other","enabled":true}`)

	badge := set(true)
	if again := set(true); again.GetUrl() != badge.GetUrl() {
		t.Errorf("the URL has changed from %s to %s", badge.GetUrl(), again.GetUrl())
	}
	if want := `[![">\<script>\](x)\&](http://localhost` + badge.GetPath() + ")]("; !strings.HasPrefix(badge.GetMarkdown(), want) {
		t.Errorf("the Markdown is %s", badge.GetMarkdown())
	}
	res := get(badge.GetPath(), "")
	var image struct {
		Label string   `xml:"aria-label,attr"`
		Texts []string `xml:"g>text"`
	}
	if err := xml.Unmarshal(res.Body.Bytes(), &image); err != nil || image.Label != name+": no runs" || image.Texts[0] != name {
		t.Errorf("the image is %s (%v)", res.Body, err)
	}
	if !strings.Contains(res.Header().Get("Cache-Control"), "no-cache") || get(badge.GetPath(), res.Header().Get("ETag")).Code != 304 {
		t.Errorf("the headers are %v", res.Header())
	}

	hash, parts, err := state.PackWorkflow(&ci.Workflow{Name: name, Steps: []ci.Step{{ID: "a"}}})
	if err != nil {
		t.Fatal(err)
	}
	b.do(&parts[0])
	b.do(&state.CreateRun{Run: ci.Run{
		ID: "r1", Tenant: "shop", WorkflowHash: hash, Trust: ci.TrustProtected,
		Source: ci.Source{Ref: "refs/heads/main"}, Trigger: &ci.Trigger{Repo: "link", File: file},
	}})
	b.do(&state.EndStep{Run: "r1", Step: "a", Generation: 1, State: ci.StepFailed})
	b.do(&state.SetRun{Run: "r1", State: ci.RunFailed})
	if now := get(badge.GetPath(), res.Header().Get("ETag")); !strings.Contains(now.Body.String(), ">failing<") {
		t.Errorf("after a failure: %d %s", now.Code, now.Body)
	}

	set(false)
	if fresh := set(true); fresh.GetUrl() == badge.GetUrl() {
		t.Error("a revoked URL is in use again")
	}
	for _, path := range []string{badge.GetPath(), "/badges/link.svg", "/badges/.svg", "/badges/%00.svg"} {
		if res := get(path, ""); res.Code != http.StatusNotFound || res.Body.String() != "there is no such badge\n" {
			t.Errorf("%s: %d %s", path, res.Code, res.Body)
		}
	}
}
