package docker_test

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/client"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/docker"
	"github.com/slipway-ci/slipway/agent/runs/runtime/runtimetest"
	"github.com/slipway-ci/slipway/shared/ci"
)

// BenchmarkStep measures a step from Prepare to its exit and to its removal. The baselines are the
// minimal engine requests for a container, without a network and on a bridge. The cases alternate,
// and only their ratios are meaningful. Each step gets an idle sandbox, as it would with pauses
// between steps.
func BenchmarkStep(b *testing.B) {
	bed := newBenchFixture(b, 1)
	for range b.N {
		bed.baseline("none", "none")
		bed.baseline("bridge", bed.network)
		bed.warm(1)
		bed.step("warm", bed.pooled)
		bed.warm(1) // keeps pool maintenance out of the measurement
		bed.step("direct", bed.direct)
	}
	bed.report()
}

// BenchmarkSeries measures ten consecutive steps, while the pool refills in the background.
func BenchmarkSeries(b *testing.B) {
	bed := newBenchFixture(b, 4)
	for range b.N {
		bed.warm(4)
		for _, kind := range []string{"none", "bridge", "direct", "pooled"} {
			begin := time.Now()
			for range 10 {
				switch kind {
				case "none":
					bed.baseline("one none", "none")
				case "bridge":
					bed.baseline("one bridge", bed.network)
				case "pooled":
					bed.step("one pooled", bed.pooled)
				case "direct":
					bed.step("one direct", bed.direct)
				}
			}
			bed.note("ten "+kind, time.Since(begin))
		}
	}
	bed.report()
}

type benchFixture struct {
	*testing.B
	api            *client.Client
	network        string
	pooled, direct *docker.Runtime
	times          map[string][]time.Duration
}

func newBenchFixture(b *testing.B, sandboxes int) *benchFixture {
	runtimetest.NeedImage(b)
	api, err := client.NewClientWithOpts(client.FromEnv, client.WithAPIVersionNegotiation())
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = api.Close() })
	cfg := newConfig()
	cfg.Network = "slipway-bench-" + random()[:8]
	x := &benchFixture{B: b, api: api, network: cfg.Network, times: map[string][]time.Duration{}}
	x.direct = open(b, cfg)
	cfg.Agent, cfg.Sandboxes = "pooled", sandboxes
	x.pooled = open(b, cfg)
	if _, err := x.direct.Gateway(b.Context()); err != nil {
		b.Fatal(err)
	}
	return x
}

func (b *benchFixture) note(what string, d time.Duration) { b.times[what] = append(b.times[what], d) }

// report prints the medians, also relative to the baseline without a network.
func (b *benchFixture) report() {
	p50 := map[string]float64{}
	for what, all := range b.times {
		slices.Sort(all)
		p50[what] = float64(all[len(all)/2].Microseconds()) / 1000
	}
	if b.N == 1 {
		return // the testing package's trial run
	}
	floor := cmp.Or(p50["none exit"], p50["ten none"])
	var table strings.Builder
	for _, what := range slices.Sorted(maps.Keys(p50)) {
		fmt.Fprintf(&table, "%-18s p50 %7.1f ms, %.2f of the floor, n=%d\n", what, p50[what], p50[what]/floor, len(b.times[what]))
	}
	fmt.Print("\n" + table.String()) // b.Log would truncate it
	if p50["none exit"] > 0 {
		b.ReportMetric(p50["warm exit"]/p50["none exit"], "warm/none")
	} else {
		b.ReportMetric(p50["ten pooled"]/p50["ten none"], "pooled/none")
	}
}

func (b *benchFixture) warm(n int) { warm(b, b.pooled, n) }

func (b *benchFixture) step(what string, r *docker.Runtime) {
	begin := time.Now()
	h, err := r.Prepare(b.Context(), runtime.Spec{
		Attempt: ci.AttemptID("bench-" + random()), Image: runtimetest.Image, Pull: ci.PullNever, Dir: b.TempDir(), Script: "echo hi",
	})
	if err != nil {
		b.Fatal(err)
	}
	b.note(what+" prepare", time.Since(begin))
	if err := r.Start(b.Context(), h); err != nil {
		b.Fatal(err)
	}
	b.note(what+" started", time.Since(begin))
	if _, err := r.Wait(b.Context(), h); err != nil {
		b.Fatal(err)
	}
	b.note(what+" exit", time.Since(begin))
	var out text
	if err := r.Logs(b.Context(), h, "", &out); err != nil || out.String() != "hi\n" {
		b.Fatal(out.String(), err)
	}
	before := time.Now()
	if err := r.Remove(b.Context(), h); err != nil {
		b.Fatal(err)
	}
	b.note(what+" remove", time.Since(before))
	b.note(what, time.Since(begin))
}

func (b *benchFixture) baseline(what, network string) {
	begin := time.Now()
	c, err := b.api.ContainerCreate(b.Context(), &container.Config{Image: runtimetest.Image, Cmd: []string{"/bin/sh", "-c", "echo hi"}},
		&container.HostConfig{NetworkMode: container.NetworkMode(network)}, nil, nil, "")
	if err != nil {
		b.Fatal(err)
	}
	if err := b.api.ContainerStart(b.Context(), c.ID, container.StartOptions{}); err != nil {
		b.Fatal(err)
	}
	done, failed := b.api.ContainerWait(b.Context(), c.ID, container.WaitConditionNotRunning)
	select {
	case <-done:
	case err := <-failed:
		b.Fatal(err)
	}
	b.note(what+" exit", time.Since(begin))
	if err := b.api.ContainerRemove(b.Context(), c.ID, container.RemoveOptions{Force: true}); err != nil {
		b.Fatal(err)
	}
	b.note(what, time.Since(begin))
}
