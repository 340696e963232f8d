package coordinator

import (
	"bytes"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// A pull request goes from its webhook through a failed run to /retry, on three
// coordinators whose leader is lost while the forge is unavailable.
func TestPullRequestThroughTheLossOfTheLeader(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	const repo, check, secret = "acme/api", "slipway/default/ci (pull_request)", "the-webhook-secret"
	hub, fixed := forgetest.NewMemory(repo), filepath.Join(t.TempDir(), "fixed")
	hub.Grant(repo, "ann", forge.PermissionWrite)
	hub.Push(repo, "main", map[string]string{".slipway/ci.yaml": `
on: pull_request
concurrency: ci
checkout: false
steps:
  - { id: test, executor: process, retry: [], run: 'echo "$SLIPWAY_EVENT $SLIPWAY_BASE_BRANCH"; test -e ` + fixed + `' }
`})
	f := newTestCluster(t, func(c *Config) {
		c.PublicURL = "https://ci.test/"
		c.forgeDriver = func(forge.Config) (forge.Forge, error) { return hub, nil }
	})
	f.oneAgent()
	c := f.clientAt(f.indexOf(f.followers()[0]))
	repos := slipway.Service(c, slipwayv1connect.NewRepoServiceClient)
	_, err := slipway.Service(c, slipwayv1connect.NewForgeServiceClient).AddForge(t.Context(),
		&pb.AddForgeRequest{Kind: "gitea", Url: "https://forge.test", Token: "the-forge-token", WebhookSecret: secret})
	if err == nil {
		_, err = repos.LinkRepo(t.Context(), &pb.LinkRepoRequest{Url: "https://forge.test/" + repo})
	}
	if err != nil || hub.Hooks(repo)["https://ci.test/hooks/gitea"] != secret {
		t.Fatalf("webhooks %v, error %v", hub.Hooks(repo), err)
	}
	post := func(header http.Header, body []byte) int {
		follower := f.client(f.followers()[0])
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, follower.url+"/hooks/gitea", bytes.NewReader(body))
		req.Header = header
		res, err := follower.http.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = res.Body.Close() }()
		return res.StatusCode
	}
	commit := hub.Push(repo, "topic", map[string]string{"a": "1"}).After
	opened := hub.OpenPullRequest(repo, "ann", "topic")
	opened.PullRequest.Title = strings.Repeat("x", 5<<20) // more than the API takes
	if code := post(forgetest.Sign(opened, "wrong")); code != http.StatusUnauthorized {
		t.Fatalf("a wrong signature got status %d", code)
	}
	eventually(t, "the delivery is accepted", func() bool { return post(forgetest.Sign(opened, secret)) == http.StatusAccepted })
	eventually(t, "the failure is reported with its log", func() bool {
		comments := hub.Comments(repo, 1)
		return hub.Status(repo, commit, check).State == forge.StateFailure && len(comments) == 1 && strings.Contains(comments[0].Body, "```text\npull_request main\n```")
	})

	touch(t, fixed)
	hub.Fail(func(string) error { return forge.ErrUnavailable })
	retry := hub.AddComment(repo, 1, "ann", "/retry")
	eventually(t, "the comment is accepted", func() bool { return post(forgetest.Sign(retry, secret)) == http.StatusAccepted })
	f.leader().kill()
	leader := f.leader().wired()
	hub.Fail(nil)
	eventually(t, "the retry is reported", func() bool {
		comments := hub.Comments(repo, 1)
		return hub.Status(repo, commit, check).State == forge.StateSuccess && len(comments) == 2 && strings.Contains(comments[0].Body, "| `test` | passed |")
	})
	v := leader.store.View()
	run := v.Run(ci.RunID(hub.Status(repo, commit, check).ExternalID))
	if v.Runs() != 1 || run.Round != 2 {
		t.Errorf("%d runs; the reported one is in round %d", v.Runs(), run.Round)
	}
	if row := v.Forge("gitea"); bytes.Contains(row.Credential.Data, []byte("the-forge-token")) || bytes.Contains(row.WebhookSecret.Data, []byte(secret)) {
		t.Error("the state holds a credential in plaintext")
	}
	if credential, err := leader.releaser.Linked(t.Context(), v, run); err != nil || credential == nil || credential.URL != "https://forge.test/"+repo {
		t.Errorf("the clone credential is %+v, %v", credential, err)
	}

	res, err := repos.RunRepo(t.Context(), &pb.RunRepoRequest{Repo: repo, Ref: "main", IdempotencyKey: "k"})
	if r := res.GetRun(); err != nil || r.GetTrust() != "protected" || r.GetEvent() != "dispatch" || r.GetConcurrencyGroup() != "ci" {
		t.Errorf("the dispatched run is %v, %v", r, err)
	}
}
