package actionsevent

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestAddresses(t *testing.T) {
	t.Parallel()
	for want, s := range map[string]Source{
		"acme/api https://github.com https://api.github.com":        {Forge: &ci.Forge{Kind: "github", URL: "https://github.com"}},
		"acme/api https://a.ghe.com https://api.a.ghe.com":          {Forge: &ci.Forge{Kind: "github", URL: "https://a.ghe.com"}},
		"acme/api https://git.test https://git.test/api/v3":         {Forge: &ci.Forge{Kind: "github", URL: "https://git.test/"}},
		"acme/api https://git.test/sub https://git.test/sub/api/v1": {Forge: &ci.Forge{Kind: "gitea", URL: "https://git.test/sub"}},
		"team/web  ": {Link: &ci.Repo{URL: "git@git.test:team/web.git"}},
		"shop/web  ": {Link: &ci.Repo{Tenant: "shop", URL: "/srv/web"}},
	} {
		if s.Link == nil {
			s.Link = &ci.Repo{Name: "acme/api"}
		}
		if e := s.Dispatch("f", "refs/heads/main"); e.Repository+" "+e.ServerURL+" "+e.APIURL != want {
			t.Errorf("got %+v, want %s", e, want)
		}
	}
}

func TestPayloadsAreBounded(t *testing.T) {
	t.Parallel()
	s := Source{Link: &ci.Repo{Name: "acme/api"}, Forge: &ci.Forge{URL: "https://git.test"}}
	for _, unit := range []string{"\"", "\x00a", "\xff", "\u2028", "€"} {
		huge := strings.Repeat(unit, 20_000)
		commit := forge.LogCommit{Commit: forge.Commit{SHA: "a", Message: huge, Author: huge}, Email: huge}
		pull := forge.PullRequest{Title: huge, Body: huge, Labels: slices.Repeat([]string{huge[:300]}, 300)}
		for _, e := range []*ci.ActionsRun{
			s.Push(&ci.Head{Ref: "refs/heads/main", Commit: "a"}, slices.Repeat([]forge.LogCommit{commit}, 30)),
			s.PullRequest(&ci.Head{Commit: "a", Pull: &ci.PullHead{Fork: true}}, "opened", pull),
		} {
			if len(e.Payload) > 96<<10 || !json.Valid([]byte(e.Payload)) || strings.Contains(e.Payload, `\u0000`) {
				t.Errorf("%s with %q: %d bytes: %.200s", e.Event, unit, len(e.Payload), e.Payload)
			}
		}
	}
}

func TestRepeatKeepsTheRepository(t *testing.T) {
	t.Parallel()
	s := Source{Link: &ci.Repo{Name: "acme/api", DefaultBranch: "trunk"}, Forge: &ci.Forge{URL: "https://git.test"}, Sender: "ann"}
	run := &ci.Run{Trigger: &ci.Trigger{File: "f"}, Source: ci.Source{Ref: "refs/tags/v1"}, Actions: s.Schedule("f", "* * * * *")}
	run.Actions.Pins = []ci.ActionPin{{Repo: "a/b"}}
	s.Sender = "bob"
	if got, want := Repeat(run, "bob"), s.Dispatch("f", "refs/tags/v1"); got.Payload != want.Payload || got.Actor != "bob" || got.Pins != nil {
		t.Errorf("got %+v\nwant %+v", got, want)
	}
}
