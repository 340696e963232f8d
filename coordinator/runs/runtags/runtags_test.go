package runtags

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
)

// bed has a run whose attempt "attempt" is on the agent "host", and a registry whose tag moves with each request.
type bed struct {
	proposer *statetest.Proposer
	mux      *http.ServeMux
	requests atomic.Int32
}

func newBed(t *testing.T, level int) *bed {
	t.Helper()
	now := func() ci.ClusterTime { return ci.ClusterTime(time.Now().UnixNano()) }
	b := &bed{proposer: &statetest.Proposer{Store: state.New(), Stamp: statetest.Clock(now)}, mux: http.NewServeMux()}
	hash, parts, err := state.PackWorkflow(&ci.Workflow{Name: "ci", Steps: []ci.Step{{ID: "test"}}})
	if err != nil {
		t.Fatal(err)
	}
	for _, op := range []state.Op{
		&state.InitCluster{ID: "c", Seed: []byte("seed")}, &state.RaiseLevel{Level: level}, &state.CreateTenant{Tenant: ci.Tenant{ID: "shop"}},
		&state.RegisterAgent{Agent: ci.Agent{ID: "host", Name: "host", BootID: "b", Slots: 1}},
		&parts[0], &state.CreateRun{Run: ci.Run{ID: "run", Tenant: "shop", WorkflowHash: hash}},
		&state.QueueAttempt{Run: "run", Step: "test", Attempt: "attempt", Generation: 1},
		&state.AssignAttempt{Run: "run", Step: "test", Attempt: "attempt", Agent: "host"},
	} {
		_, err := b.proposer.Propose(t.Context(), state.Command{Actor: ci.System, Op: op})
		if err != nil {
			t.Fatalf("%s: %v", op.Name(), err)
		}
	}
	agentOf := func(r *http.Request) (ci.AgentID, error) { return ci.AgentID(r.Host), nil }
	Service{Store: b.proposer.Store, Proposer: b.proposer, Now: now}.Mount(b.mux, agentOf)
	return b
}

func (b *bed) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	b.mux.ServeHTTP(w, r)
	return w.Result(), nil
}

func (b *bed) tagsOf(agent string) runimage.Tags {
	return orders.AttemptTags{Attempt: "attempt", Ask: func(ctx context.Context, path string, request, response any) error {
		return orders.Post(ctx, &http.Client{Transport: b}, "http://"+agent+path, request, response)
	}}
}

func digestNumber(n int32) string { return fmt.Sprintf("sha256:%064d", n) }

func (b *bed) lookUp(context.Context) (digest, outdated string, err error) {
	time.Sleep(time.Second)
	return digestNumber(b.requests.Add(1)), "", nil
}

func (b *bed) want(t *testing.T, request int32) {
	t.Helper()
	tag, err := runimage.ResolveTag(t.Context(), b.tagsOf("host"), "go:1", b.lookUp)
	if err != nil || tag.Digest != digestNumber(request) {
		t.Errorf("got %+v, %v; want the answer to request %d", tag, err, request)
	}
}

func TestConcurrentStepsAskOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, state.RunTagsLevel)
		var steps sync.WaitGroup
		for range 20 {
			steps.Go(func() { b.want(t, 1) })
		}
		steps.Wait()
		b.want(t, 1)
		if b.requests.Load() != 1 {
			t.Errorf("the registry got %d requests", b.requests.Load())
		}
	})
}

func TestFailedLookupDelaysNoOtherStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, state.RunTagsLevel)
		denied := errors.New("denied")
		_, err := runimage.ResolveTag(t.Context(), b.tagsOf("host"), "go:1", func(context.Context) (string, string, error) { return "", "", denied })
		if !errors.Is(err, denied) {
			t.Errorf("got %v", err)
		}
		start := time.Now()
		b.want(t, 1)
		if time.Since(start) > time.Second {
			t.Errorf("the next step took %s", time.Since(start))
		}
	})
}

func TestSlowStepLosesItsClaimAndGetsTheRunsDigest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, state.RunTagsLevel)
		tag, err := runimage.ResolveTag(t.Context(), b.tagsOf("host"), "go:1", func(ctx context.Context) (string, string, error) {
			b.want(t, 1)
			return b.lookUp(ctx)
		})
		if err != nil || tag.Digest != digestNumber(1) {
			t.Errorf("got %+v, %v", tag, err)
		}
	})
}

func TestStepsResolveAloneBesideAnOldCoordinator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, state.BaseLevel)
		b.proposer.SetFault(statetest.Refuse(ci.Errorf(ci.Unavailable, "upgrade it first")))
		b.want(t, 1)
		b.want(t, 2)
		b.mux = http.NewServeMux() // the agent is connected to that coordinator
		b.want(t, 3)
	})
}

func TestRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, state.RunTagsLevel)
		_, err := b.tagsOf("host").Settle(t.Context(), ci.RunTag{Name: "go:1", Digest: "latest"})
		if err == nil || !strings.Contains(err.Error(), "not an image digest") {
			t.Errorf("an invalid digest: %v", err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err = b.tagsOf("other").Settle(ctx, ci.RunTag{Name: "go:1", Digest: digestNumber(9)})
		if err == nil {
			t.Error("an agent has set a tag of a run that it has no attempt of")
		}
		b.want(t, 1)
	})
}
