package submit

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/spec"
)

// bed is a submitter over the real state, with the tenants shop and bank. Bank is restricted.
type bed struct {
	*testing.T
	*Submitter
	*statetest.Proposer
	store *state.Store
}

var (
	ada    = ci.Actor{Kind: ci.ActorUser, Name: "ada"}
	commit = strings.Repeat("a", 40)
)

func newBed(t *testing.T) *bed {
	b := &bed{T: t, store: state.New()}
	b.Proposer = &statetest.Proposer{Store: b.store}
	b.Submitter = New(Config{Store: b.store, Proposer: b, Uploads: b, Root: "s3://bucket/c"})
	b.must(&state.InitCluster{ID: "c", Seed: []byte("seed")})
	b.must(&state.RaiseLevel{Level: state.Level})
	b.must(&state.CreateTenant{Tenant: ci.Tenant{ID: "shop", MaxQueued: 50}})
	b.must(&state.CreateTenant{Tenant: ci.Tenant{ID: "bank", Restricted: true, MaxQueued: 1}})
	return b
}

func (*bed) Stat(context.Context, string) (objectstore.Object, error) {
	return objectstore.Object{}, ci.Errorf(ci.NotFound, "no such object")
}

func (b *bed) must(op state.Op) {
	b.Helper()
	if _, err := b.Propose(b.Context(), state.Command{Actor: ci.System, Op: op}); err != nil {
		b.Fatal(err)
	}
}

// request is ada's manual run of a workflow on a protected ref.
func (b *bed) request(text string) Request {
	b.Helper()
	w, problems := spec.Parse([]byte("name: w\ndefaults: { image: 'go:1' }\n"+text), spec.Options{})
	if err := problems.Err(); err != nil {
		b.Fatal(err)
	}
	return Request{
		Tenant: "shop", Actor: ada, Workflow: w, Trust: ci.TrustProtected, Source: ci.Source{Repo: "https://forge.test/shop", SHA: commit},
		Trigger: &ci.Trigger{Repo: "link", Event: ci.OnDispatch, File: "w.yaml"},
	}
}

func (b *bed) run(req Request) *ci.Run {
	b.Helper()
	res, err := b.Submit(b.Context(), req)
	if err != nil {
		b.Fatal(err)
	}
	return b.store.View().Run(res.Run)
}

func record(r *ci.Run) string {
	var list []string
	for _, in := range r.ManualInputs() {
		list = append(list, in.String())
	}
	return strings.Join(list, "; ")
}

const workflow = `
params:
  base: { default: reviewed }
  size: { type: choice, options: [s, m], default: s }
environments: { beta: { params: { size: m } } }
steps: [{ id: test, run: x }, { id: build, run: x }]
`

func TestRecordsWhatTheUserChose(t *testing.T) {
	for want, edit := range map[string]func(*Request){
		"":                                  func(r *Request) { r.Params = map[string]string{"base": "reviewed"} },
		`ada set the parameter base="x"`:    func(r *Request) { r.Params = map[string]string{"base": "x", "size": "s"} },
		"ada selected the environment beta": func(r *Request) { r.Environment = "beta" },
		"ada skipped the step test":         func(r *Request) { r.Skip = []string{"test"} },
		"ada selected only the step test":   func(r *Request) { r.Only = []string{"test"} },
		`ada set the parameter size="s"; ada selected the environment beta`: func(r *Request) {
			r.Environment, r.Params = "beta", map[string]string{"size": "s"}
		},
	} {
		b := newBed(t)
		req := b.request(workflow)
		edit(&req)
		r := b.run(req)
		if got := record(r); got != want || r.Trust != ci.TrustProtected || (want == "") != (len(r.Manual) == 0) {
			t.Errorf("a %s run records %q, want %q", r.Trust, got, want)
		}
		b.store.View().AuditDesc(state.AuditKey{Index: b.store.View().Index() + 1}, func(_ state.AuditKey, e *ci.AuditEntry) bool {
			if e.Action != "run.create" || e.Reason != want {
				t.Errorf("the audit log has %s with %q, want %q", e.Action, e.Reason, want)
			}
			return false
		})
	}
}

func TestEventsSupplyNoInputButPassItOn(t *testing.T) {
	b := newBed(t)
	req := b.request(workflow)
	req.Params, req.Environment, req.Admin = map[string]string{"base": "secret-plan"}, "beta", true
	manual := b.run(req)

	req.Trigger.Event, req.Admin = ci.OnSchedule, false
	if got := record(b.run(req)); got != "" {
		t.Errorf("a scheduled run records %q", got)
	}
	req = b.request("steps: [{ run: x }]")
	req.Trigger.Event, req.Upstream = ci.OnWorkflow, manual
	follower := b.run(req)
	if got := record(follower); !strings.HasPrefix(got, `ada set the parameter base="secret-plan" in run `+string(manual.ID)) {
		t.Errorf("a follower records %q", got)
	}
	req.Tenant, req.Upstream = "bank", follower
	other := b.run(req)
	got := record(other)
	if !strings.HasPrefix(got, "ada supplied input in run ") || strings.Contains(got, "secret-plan") || other.Manual[0].Admin {
		t.Errorf("another tenant's follower records %+v", other.Manual)
	}
}

func TestFreeTextThatSelectsAnImageEndsProtection(t *testing.T) {
	const (
		direct  = "steps: [{ run: x, image: '${{ params.v }}' }]"
		sidecar = "steps: [{ run: x, services: { db: { image: '${{ params.v }}' } } }]"
		output  = "steps: [{ id: a, run: x, outputs: [ref] }, { run: x, image: '${{ steps.a.outputs.ref }}' }]"
		data    = "steps: [{ run: x, env: { V: '${{ params.v }}' } }]"
	)
	for _, c := range []struct {
		steps, limit         string
		admin, secret, child bool
		want                 ci.Trust
	}{
		{steps: direct, want: ci.TrustMember},
		{steps: "steps: [{ build: { args: { BASE: '${{ params.v }}' } } }]", want: ci.TrustMember},
		{steps: "steps: [{ build: { target: '${{ params.v }}' } }]", want: ci.TrustMember},
		{steps: "steps: [{ build: { push: '${{ params.v }}' } }]", want: ci.TrustMember},
		{steps: "steps: [{ run: x, workdir: '${{ params.v }}' }]", want: ci.TrustMember},
		{steps: sidecar, want: ci.TrustMember},
		{steps: direct, child: true, want: ci.TrustMember},
		{steps: output, secret: true, want: ci.TrustMember},
		{steps: output, want: ci.TrustProtected},
		{steps: data, secret: true, want: ci.TrustProtected},
		{steps: direct, admin: true, want: ci.TrustProtected},
		{steps: direct, admin: true, child: true, want: ci.TrustProtected},
		{steps: direct, limit: ", pattern: '^go:[0-9]$'", want: ci.TrustProtected},
		{steps: direct, limit: ", type: choice, options: ['go:1', 'go:2']", want: ci.TrustProtected},
	} {
		b := newBed(t)
		if c.secret {
			b.must(&state.PutDataKeys{Keys: []ci.DataKey{{ID: "dk", Tenant: "shop", WrappedBy: "wk", Wrapped: []byte("w")}}})
			id := ci.SecretID{Tenant: "shop", Kind: ci.SecretValue, Name: "key"}
			b.must(&state.SetSecret{ID: id, Value: ci.Sealed{Key: "dk", Data: []byte("v")}, Protected: new(true)})
		}
		req := b.request("params: { v: { default: 'go:1'" + c.limit + " } }\n" + c.steps)
		req.Params, req.Admin = map[string]string{"v": "go:2"}, c.admin
		if c.child {
			parent := b.request(workflow)
			parent.Params, parent.Admin = map[string]string{"base": "go:2"}, c.admin
			req.Trigger.Event, req.Upstream, req.Admin = ci.OnStep, b.run(parent), false
		}
		r := b.run(req)
		warned := slices.ContainsFunc(r.Warnings, func(w ci.Warning) bool { return w.Code == "unprotected_run" })
		if r.Trust != c.want || warned != (c.want == ci.TrustMember) {
			t.Errorf("%+v: the run is %s, with the warnings %v", c, r.Trust, r.Warnings)
		}
	}
}

func TestRefusals(t *testing.T) {
	const guarded = "steps: [{ id: ok, block: { allow: [ops] } }, { id: ship, run: x }]"
	for _, c := range []struct {
		text string
		edit func(*Request)
		kind ci.Kind
		want string
	}{
		{workflow, func(r *Request) { r.Tenant = "none" }, ci.NotFound, "no tenant"},
		{workflow, func(r *Request) { r.Key = strings.Repeat("k", maxKey+1) }, ci.Invalid, "idempotency key"},
		{workflow, func(r *Request) { r.Params = map[string]string{"size": "xl"} }, ci.Invalid, "parameter size"},
		{workflow, func(r *Request) { r.Environment = "prod" }, ci.Invalid, "no environment"},
		{workflow, func(r *Request) { r.Skip = []string{"none"} }, ci.Invalid, "none"},
		{workflow, func(r *Request) { r.Source.Repo = "/srv/git/shop" }, ci.Forbidden, "directory on the build hosts"},
		{workflow, func(r *Request) { r.Source.Repo = "ext::sh" }, ci.Invalid, "names a program"},
		{workflow, func(r *Request) { r.Source.Branch = "-x" }, ci.Invalid, "not a valid branch"},
		{workflow, func(r *Request) { r.Source.SHA = "abc" }, ci.Invalid, "full commit id"},
		{workflow, func(r *Request) { r.Source.Archive = strings.Repeat("b", 64) }, ci.NotFound, "was not uploaded"},
		{workflow, func(r *Request) { r.Tenant = "bank" }, ci.Exhausted, "queue of tenant bank is too small"},
		{guarded, func(r *Request) { r.Skip = []string{"ok"} }, ci.Forbidden, "needs its approval"},
		{guarded, func(r *Request) { r.Only = []string{"ship"} }, ci.Forbidden, "needs its approval"},
		{"steps: [{ run: x, docker: raw }]", func(*Request) {}, ci.Forbidden, ci.GrantDockerRaw},
		{"steps: [{ run: x, docker: host }]", func(r *Request) { r.Tenant = "bank" }, ci.Forbidden, ci.GrantHostAccess},
		{"steps: [{ run: x, docker: host }]", func(r *Request) { r.Trust = ci.TrustUntrusted }, ci.Forbidden, "forks have no host access"},
	} {
		b := newBed(t)
		req, before := b.request(c.text), b.store.View().Index()
		c.edit(&req)
		if _, err := b.Submit(t.Context(), req); ci.KindOf(err) != c.kind || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("got %v, want an error with %q", err, c.want)
		}
		if b.store.View().Index() != before {
			t.Errorf("the refusal %q has written to the log", c.want)
		}
	}
}

func TestKeyCreatesOneRun(t *testing.T) {
	b := newBed(t)
	req := b.request(workflow)
	req.Key = "k"
	first := b.run(req)
	if res, err := b.Submit(t.Context(), req); err != nil || res.Run != first.ID || !res.Existed {
		t.Errorf("the repeat gave %+v, %v; want run %s", res, err, first.ID)
	}
}

func TestUploadedStepBesideAServiceActsAsAMember(t *testing.T) {
	b := newBed(t)
	r := b.run(b.request("steps: [{ id: plan, run: x }]"))
	b.must(&state.RegisterAgent{Agent: ci.Agent{ID: "a1", Name: "host", BootID: "b", Slots: 1}})
	b.must(&state.QueueAttempt{Run: r.ID, Step: "plan", Attempt: "at", Generation: 1})
	b.must(&state.AssignAttempt{Run: r.ID, Step: "plan", Attempt: "at", Agent: "a1"})
	fence := b.store.View().Run(r.ID).Step("plan").Last().Fence
	b.must(&state.AcceptAttempt{Run: r.ID, Step: "plan", Attempt: "at", Fence: fence, Agent: "a1"})
	text := "steps: [{ id: peek, image: 'go:1', run: env, runs_in: environment }]"
	ref := state.AttemptRef{Run: r.ID, Step: "plan", Attempt: "at"}
	if _, err := b.Append(t.Context(), ref, fence, []byte(text), spec.Options{}); err != nil {
		t.Fatal(err)
	}
	if role := b.store.View().Run(r.ID).Role; r.Role != "" || role != ci.RoleMember {
		t.Errorf("the run had the role %q, and has %q", r.Role, role)
	}
}
