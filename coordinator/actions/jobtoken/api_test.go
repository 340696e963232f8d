package jobtoken

import (
	"net/http"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
	"github.com/slipway-ci/slipway/shared/ci"
)

const writeAll = "contents:write issues:write pull-requests:write statuses:write checks:write"

var objects = map[string]string{
	"GET /issues/comments/1": `{"body":"coverage","user":{"login":"slipway"}}`,
	"GET /issues/comments/2": `{"body":"<!-- slipway:summary -->","user":{"login":"slipway"}}`,
	"GET /issues/comments/3": `{"body":"looks wrong","user":{"login":"bob"}}`,
	"GET /check-runs/1":      `{"name":"slipway/policy"}`,
	"GET /releases/1":        `{"tag_name":"v1"}`,
	"GET /releases/2":        `{"tag_name":"nightly"}`,
	"GET /releases?page=1":   `[{"id":1,"tag_name":"v1","assets":[{"id":7}]},{"id":2,"tag_name":"nightly","assets":[{"id":8}]}]`,
	"GET /pulls/1":           `{}`,
}

func TestWhatNoPermissionAllows(t *testing.T) {
	b := newBed(t)
	b.setAnswers(objects)
	j := b.start(writeAll, nil)
	for request, want := range map[string]string{
		`PUT /pulls/1/merge {}`:                                                       "cannot be used for PUT",
		`POST /pulls/1/reviews {"event":"APPROVE"}`:                                   "cannot be used",
		`POST /pulls {}`:                                                              "cannot be used",
		`PATCH /git/refs/heads/main {}`:                                               "cannot be used",
		`PUT /contents/ci.yml {}`:                                                     "cannot be used",
		`PATCH /api/v3/repos/acme/api {"private":false}`:                              "cannot be used",
		`GET /hooks`:                                                                  "cannot be used",
		`POST /api/graphql {}`:                                                        "cannot be used",
		`GET /issues/1/timeline`:                                                      "not among its routes",
		`GET /pulls/1%2Fmerge`:                                                        "not among its routes",
		`GET /contents/..%2F..%2Fsecret/contents`:                                     "the path has the segment",
		`GET /api/v3/repos/acme/secret/pulls`:                                         "limited to acme/api",
		`GET /compare/main...other:main`:                                              "limited to acme/api",
		`POST /issues?sudo=root {}`:                                                   "not passed",
		`POST /issues/1/comments {"body":"Done\r  /OK-to-test"}`:                      "the command /ok-to-test",
		`POST /issues/1/comments {"body":"\u0000/merge"}`:                             "the command /merge",
		`PATCH /issues/comments/1 {"body":"/promote prod"}`:                           "the command /promote",
		`POST /issues/1/comments {"body":" <!-- slipway:summary -->"}`:                "the marker",
		`PATCH /issues/comments/2 {"body":"passed"}`:                                  "only the comments of jobs",
		`DELETE /issues/comments/3`:                                                   "only the comments of jobs",
		`POST /statuses/` + commitA + ` {"context":" Slipway/policy"}`:                "reserved",
		`POST /check-runs {"name":"slipway/shop/ci (push)"}`:                          "reserved",
		`PATCH /check-runs/1 {"conclusion":"success"}`:                                "Slipway's own checks",
		`POST /releases {"tag_name":"v2"}`:                                            "refs/tags/v2 is protected",
		`POST /releases {"tag_name":"--v2"}`:                                          "not the name of a tag",
		`PATCH /releases/1 {"tag_name":"nightly"}`:                                    "refs/tags/v1 is protected",
		`DELETE /releases/1`:                                                          "refs/tags/v1 is protected",
		`DELETE /releases/assets/7`:                                                   "refs/tags/v1 is protected",
		`PATCH /releases/assets/7 {"name":"old"}`:                                     "refs/tags/v1 is protected",
		`DELETE /releases/2/assets/7`:                                                 "belongs to another release",
		`POST /releases/1/assets?name=app replaced`:                                   "refs/tags/v1 is protected",
		`POST /acme/api/git-receive-pack ` + pushOf("refs/heads/main"):                "refs/heads/main is protected",
		`POST /acme/api/git-receive-pack ` + pushOf("refs/tags/main"):                 "refs/tags/main is protected",
		`POST /acme/api/git-receive-pack ` + pushOf("refs/heads/bank/"):               "malformed",
		`POST /acme/api/git-receive-pack ` + pushOf("refs/for/main"):                  "only branches and tags",
		`POST /acme/lib/git-receive-pack ` + pushOf("refs/heads/new"):                 "limited to acme/api",
		`POST /acme/api/git-receive-pack ` + pushOf("refs/heads/new\x00push-options"): "push options",
	} {
		status, response, _ := j.send(request)
		if writes := b.takeWrites(); status != http.StatusForbidden && status != http.StatusBadRequest ||
			!strings.Contains(response, want) || writes != "" {
			t.Errorf("%s: got %d %s, want %q; the forge got %q", request, status, response, want, writes)
		}
	}
	if n := b.Count("actions.push"); n > 0 {
		t.Errorf("%d refused changes were recorded", n)
	}
}

func pushOf(ref string) string { return packet(commitA+" "+commitA+" "+ref) + flush }

func TestWhoMayWrite(t *testing.T) {
	b := newBed(t)
	b.setAnswers(objects)
	freeText := func(r *ci.Run) { r.Manual = []ci.ManualInput{{By: ci.Actor{Name: "eve"}, FreeText: true}} }
	for _, c := range []struct {
		job     job
		reads   bool
		refusal string
	}{
		{b.start("pull-requests:write", nil), true, ""},
		{b.start("pull-requests:read contents:write", nil), true, "lack issues or pull-requests: write"},
		{b.start("", nil), false, "lack issues"},
		{b.start(writeAll, fromFork), true, "read-only for a pull request from a fork"},
		{b.start(writeAll, freeText), true, "because eve"},
		{b.start(writeAll, byHand), false, "can only fetch"},
		{b.start(writeAll, func(r *ci.Run) { r.Trigger.Repo = "bank" }), false, "can only fetch"},
	} {
		if status, response, _ := c.job.send("GET /pulls/1"); (status == http.StatusOK) != c.reads {
			t.Errorf("%s: a read got %d %s", c.refusal, status, response)
		}
		// The forge matches keys without regard to case, so it gets only those that were checked.
		_, response, _ := c.job.send(`POST /issues/1/comments {"body":"Covered","Body":"/merge"}`)
		want := map[bool]string{true: `POST /issues/1/comments {"body":"Covered"}`}[c.refusal == ""]
		if writes := b.takeWrites(); writes != want || !strings.Contains(response, c.refusal) {
			t.Errorf("got %s and the writes %q, want %q and %q", response, writes, c.refusal, want)
		}
	}
}

func TestProtectedRunReleasesItsTag(t *testing.T) {
	b := newBed(t)
	b.setAnswers(objects)
	j := b.start("contents:write", func(r *ci.Run) { r.Trust = ci.TrustProtected })
	for request, allowed := range map[string]bool{
		`POST /releases {"tag_name":"v1"}`: true, `POST /releases/1/assets?name=app binary`: true,
		`POST /releases {"tag_name":"nightly"}`: true, `POST /releases {"tag_name":"v2"}`: false,
	} {
		if _, response, _ := j.send(request); (b.takeWrites() == request) != allowed {
			t.Errorf("%s: %s", request, response)
		}
	}
	v := b.Store.View()
	if !state.PushedByJob(v, v.Repo("shop"), "refs/tags/nightly", commitA) || state.PushedByJob(v, v.Repo("shop"), "refs/tags/v1", commitA) {
		t.Error("only the tag that a release created counts as the job's")
	}
}

func TestGiteaAnswersAsGitHub(t *testing.T) {
	b := newBed(t)
	b.setAnswers(objects)
	j := b.start(writeAll, nil)
	j.send("DELETE /releases/assets/8")
	if writes := b.takeWrites(); writes != "DELETE /releases/2/assets/8" {
		t.Errorf("to delete an asset, the forge got %q", writes)
	}
	b.setAnswers(map[string]string{
		"GET /pulls/1/files":    `[{"filename":"a","status":"changed"}]`,
		"GET /git/refs/tags/v1": `[{"ref":"refs/tags/v1.1"},{"ref":"refs/tags/v1"}]`,
		"GET /git/refs/tags/v2": `[{"ref":"refs/tags/v2.1"}]`,
	})
	for name, c := range map[string]struct{ request, want string }{
		"status of a file":  {"GET /pulls/1/files", `[{"filename":"a","status":"modified"}]`},
		"exact ref":         {"GET /git/ref/tags/v1", `{"ref":"refs/tags/v1"}`},
		"only a longer ref": {"GET /git/ref/tags/v2", `{"message":"Not Found"}`},
	} {
		if _, got, _ := j.send(c.request); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestAnswersLeadBackToTheEndpoint(t *testing.T) {
	b := newBed(t)
	b.setAnswers(map[string]string{
		"GET /pulls?page=1": `[{"comments_url":"` + b.forgeURL + `/api/v1/repos/acme/api/issues/1/comments",` +
			`"temp_clone_token": "` + forgeToken + `"}]`,
		"POST /acme/api.git/info/lfs/objects/batch": `{"objects":[{"actions":{"download":{"href":"` + b.forgeURL +
			`/lfs/1","header":{"Authorization":"Bearer ` + forgeToken + `"}}}}]}`,
		"GET /lfs/1": "large file",
	})
	j := b.start("pull-requests:read contents:read", nil)
	const here = jobendpoint.URL + jobendpoint.APIPath + "/repos/acme/api"
	if _, response, header := j.send("GET /pulls?page=1"); !strings.Contains(response, here+"/issues/1/comments") ||
		header.Get("Link") != "<"+here+`/pulls?page=2>; rel="next"` {
		t.Errorf("got %s with %v", response, header)
	}
	const object = "/acme/api.git/info/lfs/objects/"
	_, batch, _ := j.send("POST " + object + `batch {"operation":"download","objects":[{"oid":"ab","size":10}]}`)
	if _, content, _ := j.send("GET " + object + "ab?size=10"); !strings.Contains(batch, jobendpoint.URL+object+"ab?size=10") ||
		content != "large file" {
		t.Errorf("LFS answers %s and %s", batch, content)
	}

	// The client of this test follows no redirect.
	b.must(&state.SetActionsSettings{Settings: state.ActionsSettings{Host: state.DefaultActionsHost}})
	const tool = "/repos/other/tool/releases?per_page=5"
	if _, _, header := j.send("GET " + jobendpoint.APIPath + tool); header.Get("Location") != "https://api.github.com"+tool {
		t.Errorf("a read of a public repository gets %v", header)
	}

	fence := b.Store.View().Run(j.run).Step("job").Attempt(j.attempt).Fence
	b.must(&state.LoseAttempt{Run: j.run, Step: "job", Attempt: j.attempt, Fence: fence, Reason: ci.ReasonAgentLost})
	if status, response, _ := j.send("GET /pulls?page=1"); status != http.StatusForbidden {
		t.Errorf("after its attempt, the token gets %d %s", status, response)
	}
}
