package state

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
)

// dependencyOps is an entry of the golden log. It follows policyOps.
func dependencyOps() []Op {
	on := []Dependency{{Pull: PullID{"queue", 7, 1}}, {Problem: "p"}}
	return []Op{&SetDependencies{Link: "queue1", Number: 2, On: on, MergeCommit: "c"}}
}

// changeWorld has one repository for each service. A pull request is written as SERVICE#NUMBER.
type changeWorld struct{ *world }

func newChangeWorld(t *testing.T) changeWorld {
	w := hostingWorld(t)
	w.must(&RaiseLevel{Level: Level})
	w.must(&PutEnvironment{Environment: service.Environment{Name: "sandbox"}, Create: true})
	w.must(&PutForge{Forge: ci.Forge{Name: "hub"}})
	for i, name := range []string{"web", "api", "db"} {
		w.must(&LinkRepo{Repo: ci.Repo{ID: ci.RepoID(name), Tenant: "shop", Forge: "hub", ForgeID: int64(i + 1), Name: name, URL: "https://hub.example/" + name}})
	}
	return changeWorld{w}
}

func (w changeWorld) parse(pull string) (link ci.RepoID, id PullID, k service.Key) {
	name, digit, _ := strings.Cut(pull, "#")
	link, number := ci.RepoID(name), int(digit[0]-'0')
	return link, PullOf(w.s.View().Repo(link), number), service.Key{Environment: "sandbox", Service: name, Sandbox: SandboxName(number)}
}

func (w changeWorld) move(pull string, head ci.PullHead) {
	link, id, _ := w.parse(pull)
	h := ci.Head{Ref: ci.PullRef(id.Number), Commit: pull, Pull: &head}
	head.Number, head.Commented = id.Number, true
	old := w.s.View().Head(link, h.Ref)
	if old != nil {
		h.Version = old.Version
	}
	w.must(&AdvanceRepo{ID: link, Heads: []ci.Head{h}})
}

// open opens a pull request and deploys its sandbox.
func (w changeWorld) open(pull string, inChange bool) {
	link, id, k := w.parse(pull)
	w.move(pull, ci.PullHead{})
	run := ci.RunID(fmt.Sprint("01run", w.s.View().Index()))
	w.must(&CreateRun{Run: ci.Run{
		ID: run, Tenant: "shop", WorkflowHash: w.put(ci.Step{ID: "a"}), Source: ci.Source{SHA: pull}, Trust: ci.TrustMember,
		Trigger: &ci.Trigger{Repo: link, Event: ci.OnPullRequest, Check: "build", PullRequest: id.Number},
	}})
	w.pass(run, "a")
	w.must(&SetRun{Run: run, State: ci.RunPassed})
	w.must(&StartSandbox{Repo: link, PullRequest: id.Number, Build: 1, Key: k, TTL: time.Hour})
	w.must(releaseOf(string(run), "shop", k.Service, service.Config{PeersFrom: "beta", PeersInChange: inChange}))
	w.must(&StartDeployment{ID: string(run), Key: k, Kind: service.KindDeploy, Release: string(run)})
}

func (w changeWorld) depend(pull string, on ...string) {
	link, id, _ := w.parse(pull)
	op := &SetDependencies{Link: link, Number: id.Number}
	for _, other := range on {
		_, id, _ := w.parse(other)
		op.On = append(op.On, Dependency{Pull: id})
	}
	w.must(op)
}

// wantRouted checks which sandboxes have a route for the change of a pull request.
func (w changeWorld) wantRouted(pull, want string) {
	w.t.Helper()
	_, id, _ := w.parse(pull)
	v := w.s.View()
	var got []string
	for _, s := range v.Services() {
		if slices.ContainsFunc(v.Route(s.Key).Changes, func(m service.Membership) bool { return m.Token == GraphOf(v).token(id) }) {
			got = append(got, s.Key.Service+"#"+strings.TrimPrefix(s.Key.Sandbox, "pr-"))
		}
	}
	if strings.Join(got, " ") != want {
		w.t.Errorf("the change of %s has %v, want %s", pull, got, want)
	}
}

// announces checks that watchers hear of every route that a step changes.
func (w changeWorld) announces(step func()) {
	w.t.Helper()
	watcher, before := w.s.Watch(), w.s.View()
	defer watcher.Close()
	watcher.Changed()
	step()
	changed := watcher.Changed().Services
	for _, s := range before.Services() {
		differs := fmt.Sprint(before.Route(s.Key)) != fmt.Sprint(w.s.View().Route(s.Key))
		if differs && !slices.Contains(changed, s.Key) {
			w.t.Errorf("hosts do not get the new route of %s", s.Key)
		}
	}
}

func TestChangeFollowsDependencies(t *testing.T) {
	t.Parallel()
	w := newChangeWorld(t)
	w.open("api#1", false)
	w.open("db#1", false)
	w.move("web#1", ci.PullHead{})
	w.depend("web#1", "api#1")
	w.wantRouted("web#1", "") // no sandbox has asked for it
	w.announces(func() { w.open("web#1", true) })
	w.wantRouted("web#1", "api#1 web#1")
	w.announces(func() { w.depend("api#1", "db#1") })
	w.wantRouted("web#1", "api#1 db#1 web#1")
	w.wantRouted("api#1", "")

	w.open("db#2", true)
	w.announces(func() { w.depend("web#1", "api#1", "db#2") })
	w.wantRouted("web#1", "api#1 db#2 web#1") // the nearest pull request wins
	w.wantRouted("db#2", "db#2")
	w.announces(func() { w.move("db#2", ci.PullHead{Closed: true}) })
	w.wantRouted("web#1", "api#1 db#1 web#1")

	var snapshot bytes.Buffer
	restored := New()
	err := errors.Join(w.s.Snapshot().Persist(&snapshot), restored.Restore(&snapshot))
	_, _, db := w.parse("db#1")
	if err != nil || fmt.Sprint(restored.View().Route(db)) != fmt.Sprint(w.s.View().Route(db)) {
		t.Errorf("a snapshot has another route: %v", err)
	}

	w.announces(func() { w.depend("db#1", "api#1") })
	_, web, _ := w.parse("web#1")
	g := GraphOf(w.s.View())
	if got := g.Cycle(web, g.On(web)); got != "web#1 → api#1 → db#1 → api#1" {
		t.Errorf("the cycle is %q", got)
	}
	w.wantRouted("web#1", "web#1")
	w.announces(func() { w.depend("db#1") })
	w.announces(func() { w.must(&UnlinkRepo{ID: "web"}) })
	if changes := w.s.View().Route(db).Changes; len(changes) > 0 {
		t.Errorf("an unlinked repository keeps its change: %v", changes)
	}
}

func TestChangeLimits(t *testing.T) {
	t.Parallel()
	w := newChangeWorld(t)
	w.open("api#1", true)
	w.move("web#1", ci.PullHead{Fork: true})
	w.depend("web#1", "api#1")
	w.wantRouted("web#1", "")
	w.move("web#2", ci.PullHead{})
	w.depend("web#2", "api#1")
	w.wantRouted("web#2", "api#1") // without a sandbox of its own

	_, _, api := w.parse("api#1")
	before := w.s.View().Route(api).ListedCallersOnly
	w.must(&ApplyPolicy{Text: "text", Policy: policy.Policy{Name: "p", Promote: &policy.Promote{Callers: true}}})
	if before || !w.s.View().Route(api).ListedCallersOnly {
		t.Error("only a policy that covers callers limits those of a change")
	}
	beta := *w.s.View().Environment("beta")
	beta.Tier = service.TierProduction
	w.must(&PutEnvironment{Environment: beta})
	w.wantRouted("api#1", "")
}

func TestFrontEnds(t *testing.T) {
	t.Parallel()
	w := newChangeWorld(t)
	w.open("api#1", true)
	for _, s := range []struct {
		name, peers string
		tenant      ci.TenantID
		public      bool
	}{
		{"shop", "cart", "shop", true},
		{"cart", "middle", "shop", true},
		{"middle", "api", "shop", false},
		{"ping", "pong api", "shop", true},
		{"pong", "ping", "shop", true},
		{"unrelated", "", "shop", true},
		{"refused", "api", "bank", true},
	} {
		c := service.Config{Port: 80, Public: s.public}
		for name := range strings.FieldsSeq(s.peers) {
			c.Peers = append(c.Peers, service.Peer{Name: name})
		}
		w.must(releaseOf(s.name, s.tenant, s.name, c))
		w.must(&StartDeployment{ID: s.name, Key: service.Key{Environment: "beta", Service: s.name}, Kind: service.KindDeploy, Release: s.name})
	}
	_, id, _ := w.parse("api#1")
	g := GraphOf(w.s.View())
	var want []FrontEnd
	for _, name := range []string{"ping", "pong", "shop"} {
		want = append(want, FrontEnd{name, "http://" + name + "--" + g.token(id) + ".beta.localhost"})
	}
	if got := g.FrontEnds(g.Change(id)); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestInstancesKnowTheirURL(t *testing.T) {
	t.Parallel()
	const name = "SLIPWAY_SERVICE_URL"
	for want, c := range map[string]service.Config{
		"http://api.beta.localhost": {Port: 80, Public: true},
		"https://own.example":       {Port: 80, Public: true, Env: map[string]string{name: "https://own.example"}},
		"":                          {Port: 80},
	} {
		w := hostingWorld(t)
		w.must(&RegisterAgent{Agent: ci.Agent{ID: "a1", Name: "a1", Slots: 1}})
		w.deploy("one", c, service.Instance{ID: "i1", Deployment: 1, Agent: "a1", Want: service.WantRun})
		v := w.s.View()
		if got := v.Entry(v.Agent("a1"), apiKey, false).Assignments[0].Env[name]; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestCommentFollowsDependency(t *testing.T) {
	t.Parallel()
	w := newChangeWorld(t)
	w.move("web#1", ci.PullHead{})
	w.depend("web#1", "api#1")
	comment := (&Report{Repo: "web", PullRequest: 1}).Key()
	for i, step := range []func(){func() { w.open("api#1", true) }, func() { w.move("api#1", ci.PullHead{Closed: true}) }} {
		w.must(&ReportSent{Key: comment, Version: w.s.View().Report(comment).Version})
		step()
		if w.s.View().Report(comment) == nil {
			t.Fatalf("step %d leaves the comment as it is", i)
		}
	}
}
