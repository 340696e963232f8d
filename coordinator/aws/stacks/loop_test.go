package stacks

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile/reconciletest"
	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// account follows CloudFormation's documented states. An operation takes 20 s, and fails for the Text "bad".
type account struct {
	mu       sync.Mutex
	rnd      *rand.Rand // loses calls and answers
	stacks   map[string]*fakeStack
	dataLost int // deletions of stacks that had been created
}

type fakeStack struct {
	busy, final, text string
	until             time.Time
}

func (s *fakeStack) status() string {
	if time.Now().Before(s.until) {
		return s.busy
	}
	return s.final
}

func (a *account) call(name string, do func(s *fakeStack) error) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if s := a.stacks[name]; s != nil && s.status() == "" {
		delete(a.stacks, name)
	}
	lost := a.rnd.IntN(8)
	if lost != 0 {
		if err := do(a.stacks[name]); lost != 1 {
			return err
		}
	}
	return ci.Errorf(ci.Unavailable, "connection reset")
}

func (a *account) Describe(_ context.Context, name string) (r Remote, err error) {
	err = a.call(name, func(s *fakeStack) error {
		if s != nil {
			r = Remote{Status: s.status(), Reason: "R: bad name", Outputs: map[string]string{"Arn": "arn:" + name, "Text": s.text}}
		}
		return nil
	})
	return r, err
}

func (a *account) Create(_ context.Context, stack *service.Stack) error {
	return a.call(stack.Name, func(s *fakeStack) error {
		if s == nil {
			s = &fakeStack{"CREATE_IN_PROGRESS", "CREATE_COMPLETE", stack.Change.Params["Text"], time.Now().Add(20 * time.Second)}
			if a.stacks[stack.Name] = s; s.text == "bad" {
				s.final = "ROLLBACK_COMPLETE"
			}
		}
		return nil
	})
}

func (a *account) Update(_ context.Context, stack *service.Stack) (changed bool, err error) {
	err = a.call(stack.Name, func(s *fakeStack) error {
		text := stack.Change.Params["Text"]
		switch changed = text != s.text; {
		case s.status() == "ROLLBACK_COMPLETE":
			return ci.Errorf(ci.Invalid, "the stack is in ROLLBACK_COMPLETE state and can not be updated")
		case text == "bad":
			*s = fakeStack{"UPDATE_IN_PROGRESS", "UPDATE_ROLLBACK_COMPLETE", s.text, time.Now().Add(20 * time.Second)}
		case changed:
			*s = fakeStack{"UPDATE_IN_PROGRESS", "UPDATE_COMPLETE", text, time.Now().Add(20 * time.Second)}
		}
		return nil
	})
	return changed, err
}

func (a *account) Delete(_ context.Context, name string) error {
	return a.call(name, func(s *fakeStack) error {
		if s.final != "ROLLBACK_COMPLETE" {
			a.dataLost++
		}
		*s = fakeStack{busy: deleteInProgress, until: time.Now().Add(20 * time.Second)}
		return nil
	})
}

type cluster struct {
	*statetest.Proposer
	t       *testing.T
	account *account
	rnd     *rand.Rand
	count   int
}

var (
	shop     = service.Key{Environment: "beta", Service: "shop"}
	shopsKey = service.StackKey{Tenant: "acme", Environment: "beta", Service: "shop", Resource: "events"}
)

func newCluster(t *testing.T, seed uint64) *cluster {
	c := &cluster{t: t, rnd: rand.New(rand.NewPCG(seed, 1)), account: &account{rnd: rand.New(rand.NewPCG(seed, 2)), stacks: map[string]*fakeStack{}}}
	c.Proposer = &statetest.Proposer{Store: state.New(), Stamp: statetest.Clock(func() ci.ClusterTime { return 1 })}
	kind, err := Parse(template(`{}`, "a"), nil)
	if err != nil {
		t.Fatal(err)
	}
	kind.Name, kind.Limit = "queue", 2
	c.must(&state.InitCluster{ID: "c"}, &state.CreateTenant{Tenant: ci.Tenant{ID: "acme"}}, &state.PublishResourceType{Type: *kind},
		&state.PutEnvironment{Environment: service.Environment{Name: "beta"}, Create: true})
	return c
}

func (c *cluster) try(op state.Op) error {
	return c.ProposeAll(c.t.Context(), []state.Command{{Actor: ci.System, Op: op}})[0]
}

func (c *cluster) must(ops ...state.Op) {
	c.t.Helper()
	for _, op := range ops {
		if err := c.try(op); err != nil {
			c.t.Fatal(err)
		}
	}
}

func (c *cluster) start(key service.Key, requests ...service.StackRequest) error {
	c.count++
	id := fmt.Sprint("d", c.count)
	file := service.File{Service: key.Service, Default: service.Settings{Config: service.Config{Stacks: requests}}}
	c.must(&state.CreateRelease{Release: service.Release{ID: id, Tenant: "acme", Image: "image", File: file}})
	return c.try(&state.StartDeployment{ID: id, Key: key, Kind: service.KindDeploy, Release: id})
}

// lead runs the loops of successive leaders, each for a random time, until done.
func (c *cluster) lead(done func(*state.View) bool) {
	c.t.Helper()
	loop := &Loop{
		Store: c.Store, Proposer: c.Proposer, Log: slog.New(slog.DiscardHandler),
		Backend:     func(context.Context, string, service.AWSAccount) (Backend, error) { return c.account, nil },
		CheckAccess: func(context.Context, service.CloudAccess) error { return nil },
	}
	for deadline := time.Now().Add(time.Hour); !done(c.Store.View()); {
		if time.Now().After(deadline) {
			c.t.Fatalf("no progress: %+v", state.StacksOf(c.Store.View()).All()[0])
		}
		ctx, cancel := context.WithTimeout(c.t.Context(), time.Duration(1+c.rnd.IntN(60))*time.Second)
		_ = loop.Run(ctx, reconciletest.Monitor())
		cancel()
	}
}

func events(text string) service.StackRequest {
	return service.StackRequest{Name: "events", Type: "queue", Params: map[string]string{"Text": text}}
}

// await leads until the rollout has its stacks or has failed, and then ends it.
func (c *cluster) await(key service.Key) *service.Deployment {
	c.t.Helper()
	number := c.Store.View().Service(key).Last
	c.lead(func(v *state.View) bool {
		return v.Deployment(key, number).Phase.Terminal() || state.StacksOf(v).Wait(v.Deployment(key, number)) == ""
	})
	if s := c.Store.View().Service(key); s.Target != 0 {
		c.must(&state.ReconcileService{Key: key, Version: s.Version, Phase: service.PhaseSucceeded})
	}
	return c.Store.View().Deployment(key, number)
}

func (c *cluster) deploy(key service.Key, requests ...service.StackRequest) *service.Deployment {
	c.t.Helper()
	if err := c.start(key, requests...); err != nil {
		c.t.Fatal(err)
	}
	return c.await(key)
}

// Through lost calls and leader changes, a deployment gets its parameters or fails with the cause, and no data is deleted.
func TestDeploymentsGetTheirStack(t *testing.T) {
	for seed := range uint64(30) {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, seed)
			for range 6 {
				text := []string{"a", "b", "bad", ""}[c.rnd.IntN(4)]
				if text == "" {
					c.deploy(shop)
					continue
				}
				d, v := c.deploy(shop, events(text)), c.Store.View()
				if text == "bad" && (d.Phase != service.PhaseFailed || !strings.Contains(d.Reason, "R: bad name")) {
					t.Fatalf("seed %d: a failed change ends as %s: %s", seed, d.Phase, d.Reason)
				}
				if got := v.DeploymentEnv(d)["EVENTS_TEXT"]; text != "bad" && (got != text || len(v.CloudAccess(shop).Grants) != 1) {
					t.Fatalf("seed %d: asked for %s, got %q and %+v: %s", seed, text, got, v.CloudAccess(shop), d.Reason)
				}
			}
			if c.account.dataLost > 0 {
				t.Errorf("seed %d: a stack with data was deleted", seed)
			}
		})
	}
}

func TestStackOutlivesItsUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.deploy(shop, events("a"))
		if err := c.try(&state.DeleteStack{Key: shopsKey}); ci.KindOf(err) != ci.Conflict {
			t.Errorf("deleting a stack in use: %v", err)
		}
		if c.deploy(shop); len(c.Store.View().CloudAccess(shop).Grants) > 0 || len(c.account.stacks) != 1 {
			t.Errorf("without the resource, the service has %+v, and there are %d stacks", c.Store.View().CloudAccess(shop), len(c.account.stacks))
		}
		clear(c.account.stacks)
		if d := c.deploy(shop, events("b")); !strings.Contains(d.Reason, "no longer exists") || len(c.account.stacks) > 0 {
			t.Errorf("a stack that was deleted in AWS is replaced: %s %s", d.Phase, d.Reason)
		}
		c.must(&state.DeleteStack{Key: shopsKey})
		c.lead(func(v *state.View) bool { return len(state.StacksOf(v).All()) == 0 })
		if d := c.deploy(shop, events("b")); d.Phase != service.PhaseSucceeded {
			t.Errorf("after its removal the resource cannot be created: %s", d.Reason)
		}
	})
}

func TestSandboxesShareAStackOfTheirOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2)
		c.deploy(shop, events("main"))
		first, second := shop, shop
		first.Sandbox, second.Sandbox = "pr-1", "pr-2"
		if err := errors.Join(c.start(first, events("a")), c.start(second, events("b"))); err != nil {
			t.Fatal(err)
		}
		if a, b := c.await(first), c.await(second); a.Phase != service.PhaseSucceeded || b.Phase != service.PhaseSucceeded {
			t.Errorf("the sandboxes end with %q and %q", a.Reason, b.Reason)
		}
		if got := state.StacksOf(c.Store.View()).Get(shopsKey).Outputs["Text"]; got != "main" {
			t.Errorf("a sandbox changed the service's stack to %s", got)
		}
		other := service.Key{Environment: "beta", Service: "other"}
		if err := c.start(other, events("a")); ci.KindOf(err) != ci.Exhausted {
			t.Errorf("a third stack under a limit of 2: %v", err)
		}
		kind := *state.StacksOf(c.Store.View()).Type("queue")
		kind.Limit, kind.Outputs = 9, []string{"Url", "DeadUrl"}
		c.must(&state.PublishResourceType{Type: kind})
		clash := service.StackRequest{Name: "events-dead", Type: "queue"}
		if err := c.start(other, events("a"), clash); err == nil || !strings.Contains(err.Error(), "both set EVENTS_DEAD_URL") {
			t.Errorf("two resources with one variable: %v", err)
		}
		if err := c.start(other, service.StackRequest{Name: "events", Type: "qeue"}); err == nil || !strings.Contains(err.Error(), "queue") {
			t.Errorf("an unknown type: %v", err)
		}
	})
}
