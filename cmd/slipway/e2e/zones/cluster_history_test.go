//go:build e2e

package zones

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// What clients see of a run is a register, by idempotency key:
//
//	nothing --submit--> a run, whose id all who submit with the key are told --cancel--> canceled
//
// and it must look as if each call had happened at one moment between its beginning
// and its end. The clients share what they have seen (Slipway-Seen), so that holds for
// reads at any member, too.

type call struct{ kind, key string }

type answer struct {
	run      string
	canceled bool
}

var registers = porcupine.Model{
	Partition: func(history []porcupine.Operation) (parts [][]porcupine.Operation) {
		byKey := map[string][]porcupine.Operation{}
		for _, op := range history {
			key := op.Input.(call).key
			byKey[key] = append(byKey[key], op)
		}
		for _, ops := range byKey {
			parts = append(parts, ops)
		}
		return parts
	},
	Init: func() any { return answer{} },
	Step: func(state, in, out any) (bool, any) {
		was, got := state.(answer), out.(answer)
		switch in.(call).kind {
		case "submit":
			return was.run == "" || was.run == got.run, answer{run: got.run, canceled: was.canceled}
		case "cancel":
			return was.run == got.run, answer{run: was.run, canceled: true}
		}
		return was == got, was
	},
	DescribeOperation: func(in, out any) string { return fmt.Sprintf("%v -> %v", in, out) },
}

// crowd is clients that submit, read and cancel runs that no agent takes.
type crowd struct {
	w     *world
	begun time.Time
	rate  time.Duration // between two keys

	mu       sync.Mutex
	ops      []porcupine.Operation
	runs     map[string]string // by key
	canceled map[string]string // the runs with an acknowledged cancel, by key
	takes    []take
	errs     []error
}

// take is a submit that was acknowledged.
type take struct{ began, acked time.Time }

// gather starts a crowd that submits 20 runs a second; leave ends it and waits for
// the answers.
func (w *world) gather(t testing.TB) (c *crowd, leave func()) {
	c = &crowd{w: w, begun: time.Now(), rate: contenders * time.Second / 20, runs: map[string]string{}, canceled: map[string]string{}}
	tasks := lifecycle.NewTasks(context.Background())
	ctx, stop := context.WithCancel(t.Context())
	tasks.Go("crowd", func(context.Context) { c.run(ctx) })
	leave = sync.OnceFunc(func() {
		stop()
		if err := tasks.Wait(); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(leave)
	return c, leave
}

// backSince waits until a write is acknowledged that began after the moment, and
// returns how long after it that was.
func (c *crowd) backSince(t testing.TB, moment time.Time) (d time.Duration) {
	t.Helper()
	until(t, "a write is taken", func() (ok bool) { d, ok = c.back(moment); return ok })
	return d
}

// latencies are how long submits took until they were acknowledged.
func (c *crowd) latencies() (all []time.Duration) {
	for _, t := range c.takes {
		all = append(all, t.acked.Sub(t.began))
	}
	return all
}

const held = "name: crowd\nsteps: [{ id: s, queue: nobody, executor: process, run: exit 0 }]\n"

// contenders is how many clients submit with each key.
const contenders = 2

// crowded is how many clients wait at most: those of minutes without any coordinator would
// take all of a small machine from the members that come back.
const crowded = 400

// run submits with a new key at every tick until ctx ends, and returns when all
// clients have their answers: a call that no member answers is made again.
func (c *crowd) run(ctx context.Context) {
	var all errgroup.Group
	all.SetLimit(crowded)
	tick := time.NewTicker(c.rate)
	defer tick.Stop()
	for n := 0; ctx.Err() == nil; n++ {
		key := fmt.Sprintf("%d-%d", c.begun.UnixNano(), n)
		for who := range contenders {
			all.Go(func() error { c.contend(who, n, key); return nil })
		}
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}
	_ = all.Wait() // none fails
}

// contend is what one client does with a key.
func (c *crowd) contend(who, n int, key string) {
	// Longer than all coordinators are ever away: nobody knows what became of a call given up.
	ctx, cancel := context.WithTimeout(client.Patiently(context.Background(), nil), 3*patience)
	defer cancel()
	id := ""
	c.do(who, call{"submit", key}, func() (answer, error) {
		res, err := c.w.client.Submit(ctx, &client.SubmitRequest{WorkflowYaml: held, File: "crowd.yaml", IdempotencyKey: key})
		id = res.GetRun().GetId()
		return answer{run: id}, err
	})
	if id == "" {
		return
	}
	read := func() (answer, error) {
		r, err := c.w.client.Get(ctx, id)
		return answer{run: id, canceled: canceled(r)}, err
	}
	c.do(who, call{"read", key}, read)
	if n%2 == who {
		c.do(who, call{"cancel", key}, func() (answer, error) {
			_, err := c.w.client.Cancel(ctx, id, "", false)
			return answer{run: id, canceled: true}, err
		})
	}
	c.do(who, call{"read", key}, read)
}

// do makes a call and records it.
func (c *crowd) do(who int, in call, make func() (answer, error)) {
	began := time.Now()
	out, err := make()
	ended := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	op := porcupine.Operation{
		ClientId: who, Input: in, Output: out, Call: began.Sub(c.begun).Nanoseconds(), Return: ended.Sub(c.begun).Nanoseconds(),
	}
	if err != nil {
		c.errs = append(c.errs, fmt.Errorf("%s %s: %w", in.kind, in.key, err))
		// A failed cancel can take effect at any later time, and the other client can then see it.
		if in.kind == "cancel" {
			op.Return = math.MaxInt64
			c.ops = append(c.ops, op)
		}
		return
	}
	c.ops = append(c.ops, op)
	if in.kind == "cancel" {
		c.canceled[in.key] = out.run
	}
	if in.kind == "submit" {
		c.runs[in.key] = out.run
		c.takes = append(c.takes, take{began, ended})
	}
}

// back is how long after a moment the first write was acknowledged that began after it.
func (c *crowd) back(since time.Time) (d time.Duration, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, t := range c.takes {
		if t.began.After(since) && (!ok || t.acked.Sub(since) < d) {
			d, ok = t.acked.Sub(since), true
		}
	}
	return d, ok
}

// judge looks whether what the clients saw can have been, and whether each key has
// made one run that is still there.
func (c *crowd) judge(t testing.TB) {
	t.Helper()
	for _, err := range c.errs {
		t.Errorf("a client was given up: %v", err)
	}
	verdict := porcupine.CheckOperationsTimeout(registers, c.ops, time.Minute)
	t.Logf("%d calls of clients: porcupine says %s", len(c.ops), verdict)
	if verdict != porcupine.Ok {
		t.Error("what clients saw cannot have happened")
	}
	listed := c.w.list(t, c.begun)
	for key, id := range c.runs {
		if !listed[id] {
			t.Errorf("run %s of key %s was acknowledged and is not there", id, key)
		}
	}
	t.Logf("%d keys, %d runs", len(c.runs), len(listed))
	if len(listed) != len(c.runs) {
		t.Errorf("%d keys made %d runs", len(c.runs), len(listed))
	}
	// One of the two clients of each key has canceled its run, unless it failed above.
	var all errgroup.Group
	all.SetLimit(16)
	for key, id := range c.canceled {
		all.Go(func() error {
			ctx, cancel := context.WithTimeout(context.Background(), patience)
			defer cancel()
			r, err := c.w.client.Watch(ctx, id, func(r *client.Run) error {
				if !canceled(r) {
					return fmt.Errorf("run %s of key %s is %s, though its client was told that it is canceled", id, key, r.GetState())
				}
				return nil
			})
			if err == nil && r.GetState() != "canceled" {
				err = fmt.Errorf("run %s of key %s ends as %s", id, key, r.GetState())
			}
			return err
		})
	}
	if err := all.Wait(); err != nil {
		t.Error(err)
	}
}

func canceled(r *client.Run) bool { return r.GetState() == "canceled" || r.GetState() == "canceling" }

// list returns the ids of all runs of crowds since a moment.
func (w *world) list(t testing.TB, since time.Time) map[string]bool {
	t.Helper()
	found, before := map[string]bool{}, ""
	for {
		res, err := w.client.Runs().ListRuns(t.Context(), &pb.ListRunsRequest{Limit: 500, Before: before, Workflow: "crowd"})
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range res.GetRuns() {
			if r.GetCreatedAt().AsTime().Before(since) {
				return found
			}
			found[r.GetId()] = true
		}
		if before = res.GetNext(); before == "" {
			return found
		}
	}
}

// figures are the median and the 95th percentile.
func figures(all []time.Duration) string {
	if len(all) == 0 {
		return "nothing was measured"
	}
	slices.Sort(all)
	return fmt.Sprintf("p50 %s, p95 %s, of %d", all[len(all)/2].Round(time.Millisecond), all[(len(all)*95+99)/100-1].Round(time.Millisecond), len(all))
}
