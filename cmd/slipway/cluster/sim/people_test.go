package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

// workflows are what people submit. Their code is "<seconds> <exit code> [stubborn]".
var workflows = []string{`
name: build
defaults: { executor: process }
steps:
  - { id: compile, run: "9 0" }
  - { id: unit, needs: [compile], run: "60 0" }
  - { id: lint, needs: [compile], run: "4 0" }
  - { id: pack, needs: [unit, lint], run: "2 0" }
`, `
name: deploy
defaults: { executor: process }
steps:
  - { id: build, run: "3 0" }
  - id: rollout
    needs: [build]
    run: "75 0"
    on_disconnect: stop
    retry: [{ on: [agent_lost, self_fenced, agent_shutdown], limit: 9 }]
  - id: smoke
    needs: [rollout]
    run: "20 0 stubborn"
    on_disconnect: stop
    retry: [{ on: [agent_lost, self_fenced, agent_shutdown], limit: 9 }]
`, `
name: flaky
defaults: { executor: process }
steps:
  - { id: first, run: "5 1", retry: [{ on: [exit_code], limit: 1, backoff: { initial: 2s } }], soft_fail: true }
  - { id: slow, run: "300 0", timeout: 20s, cancel: { grace: 2s }, soft_fail: true }
  - { id: after, needs: [first], run: "3 0" }
finally:
  - { id: report, run: "1 0" }
`, `
name: lock
defaults: { executor: process }
steps:
  - id: migrate
    run: "40 0 stubborn"
    on_disconnect: stop
    retry: [{ on: [agent_lost, self_fenced, agent_shutdown], limit: 9 }]
`}

// people submit runs at any coordinator that answers, cancel some, and remember
// what was acknowledged.
type people struct {
	w         *world
	rng       *rand.Rand
	workflows []*ci.Workflow

	mu    sync.Mutex
	acked map[string]ci.RunID // by idempotency key
	tries int
	stop  bool
}

func newPeople(w *world) *people {
	p := &people{w: w, rng: rand.New(rand.NewPCG(w.shape.seed, 2)), acked: map[string]ci.RunID{}} //nolint:gosec // a load, not a secret
	for _, text := range workflows {
		f, problems := spec.Parse([]byte(text), spec.Options{File: "sim.yaml", Fencing: w.times.fencing})
		if err := problems.Err(); err != nil {
			w.t.Fatal(err)
		}
		p.workflows = append(p.workflows, f)
	}
	return p
}

// run submits until it is told to stop.
func (p *people) run(ctx context.Context) {
	for n := 0; ctx.Err() == nil && !p.stopped(); n++ {
		key := fmt.Sprintf("key-%d", n)
		run, err := p.submit(ctx, key, p.workflows[p.rng.IntN(len(p.workflows))])
		if err != nil {
			return
		}
		p.mu.Lock()
		p.acked[key] = run
		p.mu.Unlock()
		switch p.rng.IntN(10) {
		case 0: // the answer was lost on the way to the client, which asks again
			again, err := p.submit(ctx, key, p.workflows[0])
			if err == nil && again != run {
				p.w.fail("I7: the key %s made run %s and then run %s", key, run, again)
			}
		case 1, 2:
			p.pause(ctx, time.Duration(p.rng.IntN(30))*time.Second)
			_ = p.somewhere(ctx, func(ctx context.Context, m *member) error {
				_, err := m.node.Propose(ctx, state.Command{Actor: person, Op: &state.CancelRun{Run: run}})
				if ci.KindOf(err) == ci.Conflict {
					return nil // it is over already
				}
				return err
			})
		}
		p.pause(ctx, time.Duration(5+p.rng.IntN(20))*time.Second)
	}
}

var person = ci.Actor{Kind: ci.ActorUser, Name: "ada"}

func (p *people) stopped() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.stop
}

func (p *people) enough() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stop = true
}

func (p *people) pause(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}

// submit returns once a run was acknowledged.
func (p *people) submit(ctx context.Context, key string, f *ci.Workflow) (run ci.RunID, err error) {
	hash, parts, err := state.PackWorkflow(f)
	if err != nil {
		p.w.fail("pack: %v", err)
		return "", err
	}
	want := ci.RunID(id.New())
	err = p.somewhere(ctx, func(ctx context.Context, m *member) error {
		for i := range parts {
			if _, err := m.node.Propose(ctx, state.Command{Actor: person, Op: &parts[i]}); err != nil {
				return err
			}
		}
		_, err := m.node.Propose(ctx, state.Command{Key: key, Actor: person, Op: &state.CreateRun{
			Run: ci.Run{ID: want, Tenant: ci.DefaultTenant, WorkflowHash: hash},
		}})
		if err != nil {
			return err
		}
		made, ok := m.store.View().Key(ci.DefaultTenant, key)
		if !ok {
			p.w.fail("I7: the key %s was acknowledged and is not there", key)
		}
		run = ci.RunID(made)
		return nil
	})
	return run, err
}

// somewhere makes a call at one coordinator after the other, until one answers.
// It fails only with ctx.
func (p *people) somewhere(ctx context.Context, call func(ctx context.Context, m *member) error) error {
	for at := p.rng.IntN(3); ctx.Err() == nil; at++ {
		c := p.w.coordinators[at%3]
		m := c.up()
		if m == nil || c.disk.gate.isShut() {
			p.pause(ctx, 300*time.Millisecond)
			continue
		}
		within, cancel := context.WithTimeout(ctx, 5*time.Second)
		err := call(within, m)
		cancel()
		p.mu.Lock()
		p.tries++
		p.mu.Unlock()
		switch {
		case c.disk.gate.isShut(): // its answer does not come through
		case err == nil:
			return nil
		case ci.KindOf(err) != ci.Unavailable && ci.KindOf(err) != ci.Canceled:
			p.w.fail("a call of a client was refused: %v", err)
			return err
		}
		p.pause(ctx, 300*time.Millisecond)
	}
	return ctx.Err()
}
