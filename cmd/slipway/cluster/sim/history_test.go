package sim

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// What clients see of a run is a register, by idempotency key:
//
//	absent --submit(key, run)--> run --cancel(run)--> run, canceled
//
// It must look as if each call had happened at one moment between its beginning
// and its end, wherever it was made. A call whose outcome is unknown may have
// happened at any moment since, or never.

// call is what a client did.
type call struct {
	kind string // submit, cancel, read
	key  string
	run  ci.RunID // to make, or to cancel
}

// seen is what it got.
type seen struct {
	unknown  bool
	absent   bool // read: nothing there; cancel: no such run
	run      ci.RunID
	canceled bool
}

// register is the model's state.
type register struct {
	run      ci.RunID
	canceled bool
}

func (r register) step(c call, got seen) []any {
	after := r
	switch {
	case c.kind == "submit" && r.run == "":
		after = register{run: c.run}
	case c.kind == "cancel" && r.run == c.run:
		after.canceled = true
	}
	if got.unknown {
		if after == r {
			return []any{r}
		}
		return []any{r, after}
	}
	ok := false
	switch c.kind {
	case "submit":
		ok = got.run == after.run
	case "cancel":
		ok = got.absent == (r.run != c.run)
	case "read":
		ok = got.absent == (r.run == "") && got.run == r.run && got.canceled == r.canceled
	}
	if !ok {
		return nil
	}
	return []any{after}
}

var registers = porcupine.NondeterministicModel{
	Partition: func(history []porcupine.Operation) (parts [][]porcupine.Operation) {
		byKey := map[string]int{}
		for _, op := range history {
			key := op.Input.(call).key
			if _, ok := byKey[key]; !ok {
				byKey[key] = len(parts)
				parts = append(parts, nil)
			}
			parts[byKey[key]] = append(parts[byKey[key]], op)
		}
		return parts
	},
	Init:              func() []any { return []any{register{}} },
	Step:              func(s, in, out any) []any { return s.(register).step(in.(call), out.(seen)) },
	DescribeOperation: func(in, out any) string { return fmt.Sprintf("%+v -> %+v", in, out) },
}

// history records calls in the order in which they began and ended.
type history struct {
	mu    sync.Mutex
	clock int64
	ops   []porcupine.Operation
}

func (h *history) tick() int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.clock++
	return h.clock
}

func (h *history) add(client int, began int64, c call, got seen) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.clock++
	op := porcupine.Operation{ClientId: client, Input: c, Output: got, Call: began, Return: h.clock}
	if got.unknown {
		op.Return = math.MaxInt64 // it may happen at any time from now on
	}
	h.ops = append(h.ops, op)
}

// client makes calls, one after the other, anywhere.
type client struct {
	w       *world
	number  int
	rng     *rand.Rand
	history *history
	stale   bool // reads ask nobody else

	hash  string
	parts []state.PutWorkflow
}

func (w *world) newClient(number int, h *history) *client {
	c := &client{w: w, number: number, history: h, rng: rand.New(rand.NewPCG(w.shape.seed, uint64(100+number)))} //nolint:gosec // a load, not a secret
	var err error
	if c.hash, c.parts, err = state.PackWorkflow(w.people.workflows[0]); err != nil {
		w.t.Fatal(err)
	}
	return c
}

// keyTime is how long clients contend for one key before they go on to the next.
const keyTime = 3 * time.Second

func (c *client) run(ctx context.Context) {
	known := map[string]ci.RunID{}
	for ctx.Err() == nil {
		key := fmt.Sprintf("k%d", int(c.w.now()/keyTime)-c.rng.IntN(3))
		k := call{kind: "read", key: key}
		switch n := c.rng.IntN(10); {
		case n < 4:
			k.kind, k.run = "submit", ci.RunID(id.New())
		case n < 6 && known[key] != "":
			k.kind, k.run = "cancel", known[key]
		}
		if m := c.w.coordinators[c.rng.IntN(3)].up(); m != nil {
			if got, sure := c.do(ctx, m, k); sure && got.run != "" {
				known[key] = got.run
			}
		}
		c.w.people.pause(ctx, time.Duration(100+c.rng.IntN(600))*time.Millisecond)
	}
}

// do makes a call at a member and records it, unless nothing can have come of it.
func (c *client) do(ctx context.Context, m *member, k call) (got seen, sure bool) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	began := c.history.tick()
	var err error
	switch k.kind {
	case "submit":
		got, err = c.submit(ctx, m, k)
	case "cancel":
		_, err = m.node.Propose(ctx, state.Command{Actor: person, Op: &state.CancelRun{Run: k.run}})
		switch ci.KindOf(err) {
		case ci.Conflict: // over already, which nothing else than a cancel can have done here
			err = nil
		case ci.NotFound:
			got.absent, err = true, nil
		default: // it says nothing of the run
		}
	default:
		if !c.stale {
			err = m.node.Verify(ctx)
		}
		got = look(m, k.key)
	}
	switch {
	case err == nil:
		c.history.add(c.number, began, k, got)
		return got, true
	case k.kind == "read" || strings.Contains(err.Error(), "nothing was changed"):
		return seen{}, false // as if it had not been made
	case ci.KindOf(err) != ci.Unavailable && ci.KindOf(err) != ci.Canceled:
		c.w.fail("a call of a client was refused: %v", err)
	}
	c.history.add(c.number, began, k, seen{unknown: true})
	return seen{}, false
}

func (c *client) submit(ctx context.Context, m *member, k call) (got seen, err error) {
	for i := range c.parts {
		if _, err := m.node.Propose(ctx, state.Command{Actor: person, Op: &c.parts[i]}); err != nil {
			return got, fmt.Errorf("nothing was changed: %w", err) // of the register
		}
	}
	_, err = m.node.Propose(ctx, state.Command{Key: k.key, Actor: person, Op: &state.CreateRun{
		Run: ci.Run{ID: k.run, Tenant: ci.DefaultTenant, WorkflowHash: c.hash},
	}})
	if err == nil {
		got.run = look(m, k.key).run
	}
	return got, err
}

// look reads what a member has applied.
func look(m *member, key string) seen {
	v := m.store.View()
	made, _ := v.Key(ci.DefaultTenant, key)
	r := v.Run(ci.RunID(made))
	if r == nil {
		return seen{absent: true}
	}
	return seen{run: r.ID, canceled: r.Cancel != nil}
}

// judged says what porcupine makes of a history.
func (h *history) judged() (ok bool, figures string) {
	kinds := map[string]int{}
	for _, op := range h.ops {
		name := op.Input.(call).kind
		if op.Output.(seen).unknown {
			name += ", outcome unknown"
		}
		kinds[name]++
	}
	result := porcupine.CheckOperationsTimeout(registers.ToModel(), h.ops, time.Minute)
	return result == porcupine.Ok, fmt.Sprintf("porcupine says %s of %d calls: %v", result, len(h.ops), kinds)
}

// TestWhatClientsSawIsLinearizable has clients contend for keys at all members,
// while leaders are killed, frozen and cut off.
func TestWhatClientsSawIsLinearizable(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	h := &history{}
	s := shape{seed: testkit.Seed(t), times: tight(), faults: coordinatorFaults}
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, s)
		for i := range 5 {
			c := w.newClient(i, h)
			w.tasks.Go("client", c.run)
		}
		w.trouble(6 * time.Minute)
		w.end()
		w.judge()
	})
	ok, figures := h.judged()
	if t.Log(figures); !ok {
		t.Errorf("seed %d: what clients saw cannot have happened", s.seed)
	}
}

// TestAStaleReadIsFound: a member that is cut off, and asked without a Verify,
// shows what was; the same question with one is not answered.
func TestAStaleReadIsFound(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	for _, stale := range []bool{true, false} {
		h := &history{}
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, shape{seed: 1, times: tight()})
			writer, reader := w.newClient(0, h), w.newClient(1, h)
			reader.stale = stale
			away := w.other(w.leader())
			w.net.cut(w.between(away.host, w.hosts(false))...)
			if _, ok := writer.do(t.Context(), w.leader().up(), call{kind: "submit", key: "k", run: ci.RunID(id.New())}); !ok {
				t.Error("the leader did not take a run")
			}
			if _, ok := reader.do(t.Context(), away.up(), call{kind: "read", key: "k"}); ok != stale {
				t.Errorf("stale %v: the member that is cut off answered: %v", stale, ok)
			}
			w.end()
			w.judge()
		})
		ok, figures := h.judged()
		if t.Log(figures); ok == stale {
			t.Errorf("stale reads %v, linearizable %v", stale, ok)
		}
	}
}
