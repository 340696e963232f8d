//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// stepLength is how long a step runs in the steady phases, so that their load grows with the fleet.
	stepLength = 80 * time.Second
	// probeTenants submit one run at a time, and measure how long it waits.
	probeTenants = 20
	// maxUnfilled is how many slots may be free in the saturated phase before steps stop finishing.
	maxUnfilled = 512
)

// round measures one size on a new cluster.
type round struct {
	options
	result
	dir             string
	cluster         *cluster
	leader          *member
	term            uint64
	fleet           *fleet
	tenants, probes []*tenant
}

func measure(ctx context.Context, o options, s size) (_ result, err error) {
	r := &round{options: o, result: result{size: s}}
	if r.dir, err = os.MkdirTemp("", "slipway-bench-fleet-"); err != nil {
		return r.result, err
	}
	defer func() { err = errors.Join(err, r.keepLogs(), os.RemoveAll(r.dir)) }()
	r.cluster, err = startCluster(ctx, o.binary, r.dir, 3)
	defer r.cluster.stop()
	if err != nil {
		return r.result, err
	}
	if r.fleet, err = newFleet(ctx, r.cluster, s.Agents, o.slots); err != nil {
		return r.result, err
	}
	err = during(ctx, r.phases, r.fleet.run)
	return r.result, err
}

func (r *round) phases(ctx context.Context) error {
	full := r.wants("steady", "saturated", "flood", "failover") // these need a full fleet
	for _, phase := range []struct {
		name   string
		run    func(context.Context) error
		wanted bool
	}{
		{"connecting agents and creating tenants", r.connect, true},
		{"starting steps on an idle fleet", r.idle, r.wants("idle")},
		{"filling the queue", r.enqueue, full || r.wants("submit", "restart")},
		{"saving a snapshot", r.snapshot, r.wants("restart")},
		{"restarting all coordinators", r.restart, r.wants("restart")},
		{"filling the fleet", r.fill, full},
		{"running at a steady rate", r.steady, r.wants("steady", "flood")},
		{"finishing steps as fast as they start", r.saturate, r.wants("saturated")},
		{"flooding the queue from one tenant", r.flood, r.wants("flood")},
		{"killing the leader", r.failover, r.wants("failover")},
	} {
		if !phase.wanted {
			continue
		}
		r.progress(phase.name)
		if err := r.findLeader(ctx); err != nil {
			return err
		}
		if err := phase.run(ctx); err != nil {
			return fmt.Errorf("%s: %w", phase.name, err)
		}
	}
	r.Repeats = r.fleet.repeated.Load()
	return nil
}

func (r *round) progress(text string) {
	fmt.Fprintf(os.Stderr, "%s  %d agents: %s\n", time.Now().Format(time.TimeOnly), r.Agents, text)
}

// findLeader also counts the elections that the benchmark did not cause.
func (r *round) findLeader(ctx context.Context) error {
	return await(ctx, func() error {
		leader, term, err := r.cluster.leader(ctx)
		if err != nil {
			return err
		}
		if r.term > 0 {
			r.Elections += term - r.term
		}
		r.leader, r.term = leader, term
		return nil
	})
}

func (r *round) connect(ctx context.Context) (err error) {
	if r.tenants, err = createTenants(ctx, r.cluster, "service", r.Tenants); err != nil {
		return err
	}
	if r.probes, err = createTenants(ctx, r.cluster, "probe", probeTenants); err != nil {
		return err
	}
	return r.fleet.acknowledged(ctx)
}

func (r *round) enqueue(ctx context.Context) error {
	r.fleet.refuse(true)
	if err := r.fleet.acknowledged(ctx); err != nil {
		return err
	}
	before, err := r.cluster.liveHeap(ctx, r.leader)
	if err != nil {
		return err
	}
	used, err := r.usage(ctx, "submit", func(ctx context.Context) error {
		return concurrently(ctx, r.Queued, func(ctx context.Context, i int) error { return r.tenants[i%len(r.tenants)].submit(ctx) })
	})
	if err != nil {
		return err
	}
	r.SubmitRate, r.SubmitCPU = float64(r.Queued)/used.elapsed.Seconds(), millis(used.cpu)/float64(r.Queued)
	if r.Resident, err = r.leader.resident(); err != nil {
		return err
	}
	if r.Heap, err = r.cluster.liveHeap(ctx, r.leader); err != nil {
		return err
	}
	r.HeapPerRun = (r.Heap - before) / int64(r.Queued)
	return r.profile(ctx, r.leader, "heap", "/debug/pprof/heap")
}

func (r *round) snapshot(ctx context.Context) (err error) {
	began := time.Now()
	r.SnapshotBytes, err = r.cluster.snapshot(ctx, r.leader)
	r.SnapshotSeconds = time.Since(began).Seconds()
	return err
}

// fill measures placements alone: no step finishes until every slot is taken.
func (r *round) fill(ctx context.Context) error {
	r.fleet.refuse(false)
	if err := r.startedMore(ctx, 1); err != nil {
		return err
	}
	used, err := r.usage(ctx, "fill", r.full)
	r.FillRate = used.rate()
	return err
}

func (r *round) steady(ctx context.Context) error {
	used, err := r.usage(ctx, "steady", func(ctx context.Context) (err error) {
		r.BusyWait, err = r.waits(ctx)
		return err
	})
	r.Steady = used.placements()
	return err
}

// saturate finishes steps as fast as the cluster replaces them, without emptying the queue.
func (r *round) saturate(ctx context.Context) error {
	unfilled, most := min(maxUnfilled, r.fleet.slots/2), r.fleet.started.Load()+int64(r.Queued/2)
	used, err := r.usage(ctx, "saturated", func(ctx context.Context) error {
		end := time.Now().Add(r.window)
		var g errgroup.Group
		for range unfilled {
			g.Go(func() (err error) {
				for err == nil && time.Now().Before(end) && r.fleet.started.Load() < most {
					if r.fleet.slots-len(r.fleet.running) < unfilled {
						err = r.fleet.finishOldest(ctx)
					} else {
						err = retry.Sleep(ctx, 20*time.Millisecond)
					}
				}
				return err
			})
		}
		return errors.Join(g.Wait(), r.full(ctx))
	})
	r.Saturated = used.placements()
	return err
}

// flood repeats the steady phase while one tenant submits as fast as the cluster lets it.
func (r *round) flood(ctx context.Context) error {
	measure := func(ctx context.Context) (err error) {
		r.FloodWait, err = r.waits(ctx)
		return err
	}
	return during(ctx, measure, func(ctx context.Context) error {
		return concurrently(ctx, math.MaxInt, func(ctx context.Context, _ int) error {
			if err := r.tenants[0].submit(ctx); ci.KindOf(err) != ci.Exhausted {
				return err
			}
			return nil
		})
	})
}

// waits runs the fleet at the steady rate for one window, and returns how long the probes waited.
func (r *round) waits(ctx context.Context) (latency, error) {
	var mu sync.Mutex
	var waits []time.Duration
	end := time.Now().Add(r.window)
	err := during(ctx, func(ctx context.Context) error {
		return concurrently(ctx, len(r.probes), func(ctx context.Context, i int) error {
			for time.Now().Before(end) {
				wait, err := r.probe(ctx, r.probes[i])
				if err != nil {
					return err
				}
				mu.Lock()
				waits = append(waits, wait)
				mu.Unlock()
			}
			return nil
		})
	}, r.finishSteadily)
	return percentiles(waits), err
}

// finishSteadily ends steps as if each took stepLength. When ctx ends, it completes the reports in flight.
func (r *round) finishSteadily(ctx context.Context) error {
	pace := rate.NewLimiter(rate.Limit(float64(r.fleet.slots)/stepLength.Seconds()), 16)
	var g errgroup.Group
	for pace.Wait(ctx) == nil {
		g.Go(func() error {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
			defer cancel()
			return r.fleet.finishOldest(ctx)
		})
	}
	return g.Wait()
}

// probe returns the time from the start of a submit call until an agent may run the step.
func (r *round) probe(ctx context.Context, t *tenant) (time.Duration, error) {
	started, began := make(chan time.Time, 1), time.Now()
	r.fleet.probes.Store(t.id, started)
	if err := t.submit(ctx); err != nil {
		return 0, err
	}
	select {
	case at := <-started:
		return at.Sub(began), nil
	case <-time.After(5 * time.Minute):
		return 0, fmt.Errorf("a step of tenant %s did not start within five minutes", t.id)
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
}

func (r *round) startedMore(ctx context.Context, n int64) error {
	want := r.fleet.started.Load() + n
	return await(ctx, func() error {
		if r.fleet.started.Load() < want {
			return errors.New("no step starts")
		}
		return nil
	})
}

func (r *round) full(ctx context.Context) error {
	return await(ctx, func() error {
		if n := len(r.fleet.running); n < r.fleet.slots {
			return fmt.Errorf("only %d of %d slots are in use", n, r.fleet.slots)
		}
		return nil
	})
}

// usage runs a phase and returns what the coordinators spent on it.
func (r *round) usage(ctx context.Context, name string, phase func(context.Context) error) (u usage, err error) {
	profile := func(context.Context) error {
		return concurrently(ctx, len(r.cluster.members), func(ctx context.Context, i int) error {
			m, name := r.cluster.members[i], name
			if m != r.leader {
				name += fmt.Sprint("-follower-", i)
			}
			return r.profile(ctx, m, name, fmt.Sprint("/debug/pprof/profile?seconds=", max(int(r.window.Seconds()/4), 1)))
		})
	}
	err = during(ctx, func(ctx context.Context) error {
		before, err := r.used()
		if err == nil {
			err = phase(ctx)
		}
		if err != nil {
			return err
		}
		after, err := r.used()
		u = usage{after.elapsed - before.elapsed, after.cpu - before.cpu, after.leaderCPU - before.leaderCPU, after.started - before.started}
		return err
	}, profile)
	return u, err
}

var epoch = time.Now()

func (r *round) used() (usage, error) {
	all, err := r.cluster.cpu()
	leader, leaderErr := r.leader.cpu()
	return usage{time.Since(epoch), all, leader, r.fleet.started.Load()}, errors.Join(err, leaderErr)
}

// profile saves one of a member's profiles, if profiles were requested.
func (r *round) profile(ctx context.Context, m *member, name, path string) error {
	if r.profiles == "" {
		return nil
	}
	data, err := r.cluster.get(ctx, m.debug, path)
	if err != nil {
		return err
	}
	return r.save(name+".pprof", data)
}

func (r *round) keepLogs() error {
	if r.profiles == "" || r.cluster == nil {
		return nil
	}
	for _, m := range r.cluster.members {
		text, err := os.ReadFile(m.log)
		if err == nil {
			err = r.save(filepath.Base(m.log), text)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *round) save(name string, data []byte) error {
	if err := os.MkdirAll(r.profiles, 0o755); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(r.profiles, fmt.Sprint(r.Agents, "-", name)), data, 0o644)
}

// during runs background for as long as foreground runs. A failure of either cancels the other.
func during(ctx context.Context, foreground, background func(context.Context) error) error {
	g, ctx := errgroup.WithContext(ctx)
	running, stop := context.WithCancel(ctx)
	g.Go(func() error {
		defer stop()
		return foreground(ctx)
	})
	g.Go(func() error {
		if err := background(running); running.Err() == nil {
			return err
		}
		return nil
	})
	return g.Wait()
}
