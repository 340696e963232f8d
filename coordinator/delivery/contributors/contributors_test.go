package contributors

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestOf(t *testing.T) {
	store, index := state.New(), uint64(0)
	must := func(op state.Op) {
		t.Helper()
		index++
		stamp := state.Stamp{Wall: time.Unix(1, 0), Cluster: 1}
		data, err := statetest.EncodeEntry(state.Entry{Stamp: stamp, Commands: []state.Command{{Actor: ci.System, Op: op}}})
		if err == nil {
			err = store.ApplyEntry(index, data)[0]
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	must(&state.InitCluster{ID: "c", Seed: []byte("seed")})
	must(&state.RaiseLevel{Level: state.Level})
	must(&state.CreateTenant{Tenant: ci.Tenant{ID: "shop"}})
	for _, name := range []string{"ann", "bob", "eve"} {
		u := ci.User{Name: name, Email: name + "@example.com", Provider: ci.LocalProvider, Issuer: ci.LocalProvider, Subject: name}
		must(&state.SignIn{User: u, Session: &ci.Session{ID: ci.TokenID(name), Hash: name}, TTL: time.Hour})
	}
	must(&state.CreateToken{Token: ci.Token{ID: "t", Hash: "t", User: "deployer", Role: ci.RoleMember, Tenant: "shop", Owner: "ann"}})
	must(&state.LinkRepo{Repo: ci.Repo{ID: "link", Tenant: "shop", Name: "shop", URL: "https://forge.test/shop", DefaultBranch: "main"}})
	for branch, sender := range map[string]string{"topic": "bob", "main": "ann"} {
		push := ci.Delivery{Repo: "link", Kind: ci.DeliveryRef, Ref: "refs/heads/" + branch, Commit: "c", Sender: sender}
		must(&state.AddDelivery{Delivery: push})
	}
	pull := &ci.PullHead{Number: 1, HeadBranch: "topic", Author: "EVE"}
	must(&state.AdvanceRepo{ID: "link", Heads: []ci.Head{{Ref: ci.PullRef(1), Commit: "c", Pull: pull}}})
	parent := &ci.PullHead{Number: 2, HeadBranch: "parent", BaseBranch: "main", Author: "bob"}
	child := &ci.PullHead{Number: 3, HeadBranch: "child", BaseBranch: "parent", Author: "ann", Closed: true, MergeCommit: "m"}
	for _, p := range []*ci.PullHead{parent, child} {
		must(&state.AdvanceRepo{ID: "link", Heads: []ci.Head{{Ref: ci.PullRef(p.Number), Commit: p.HeadBranch, Pull: p}}})
	}
	squashed := forge.LogCommit{Commit: forge.Commit{Message: "Fix (#1)\n\nCo-authored-by: E. Example <eve@example.com>"}}

	v := store.View()
	repo := v.Repo("link")
	token := func(label string) []ci.Actor { return []ci.Actor{{Kind: ci.ActorToken, Name: label}} }
	for name, c := range map[string]struct {
		Change
		want string
	}{
		"nothing":           {Change{Actors: []ci.Actor{ci.System}}, ""},
		"commit's email":    {Change{Commits: []forge.LogCommit{{Email: "Ann@example.com"}}}, "ann"},
		"merge commit":      {Change{Commits: []forge.LogCommit{{Login: "ann", Parents: []string{"a", "b"}}}}, ""},
		"merged head":       {Change{Repo: repo, Commits: []forge.LogCommit{{Login: "ann", Parents: []string{"a", "c"}}}}, "bob eve"},
		"open pull request": {Change{Repo: repo, PullRequest: 1}, "bob eve"},
		"parent of a stack": {Change{Repo: repo, PullRequest: 2}, "ann bob"},
		"co-author":         {Change{Commits: []forge.LogCommit{squashed}}, "eve"},
		"default branch":    {Change{Repo: repo, Branch: "main"}, ""},
		"token by":          {Change{Actors: token("deployer")}, "ann"},
		"token for":         {Change{Actors: token("bob")}, "bob"},
		"forge user":        {Change{Inputs: []ci.ManualInput{{By: ci.Actor{Kind: ci.ActorUser, Name: "hub/Bob"}}}}, "bob"},
	} {
		if got := strings.Join(Of(v, c.Change).Users, " "); got != c.want {
			t.Errorf("%s: the contributors are %q, want %q", name, got, c.want)
		}
	}
	got := Of(v, Change{Repo: repo, PullRequest: 1, Logins: []string{"outsider"}}).Logins
	if !slices.Equal(got, []string{"EVE", "bob", "outsider"}) {
		t.Errorf("the logins are %v", got)
	}
}
