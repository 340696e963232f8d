package main

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"time"
)

// processes gives a workflow of n process steps that wait for nothing, each a command of
// load, or word.
func (b *bed) processes(n int, args ...string) string {
	command := b.word
	if len(args) > 0 {
		command = strings.Join(append([]string{b.load}, args...), ", ")
	}
	return workflow(n, "needs: [], executor: process, command: ["+command+"]")
}

// workflow has n steps that say the same.
func workflow(n int, step string) string {
	var y strings.Builder
	y.WriteString("name: bench\nsteps:\n")
	for i := range n {
		fmt.Fprintf(&y, "  - {id: s%d, %s}\n", i, step)
	}
	return y.String()
}

// oneStep times runs of a workflow, from the submit to the outcome, in turn with a baseline.
func (b *bed) oneStep(ctx context.Context, n int, floor func(ctx context.Context) error, yaml string) (floors, ours times, err error) {
	return inTurn(ctx, b.span(), n, floor, func(ctx context.Context) error {
		_, err := b.fleet.pass(ctx, yaml, nil)
		return err
	})
}

func (b *bed) fork(ctx context.Context) error { return exec.CommandContext(ctx, b.word).Run() }

// processStep is one process step from submit to final, beside a fork and exec
// of the same program.
func processStep(ctx context.Context, b *bed) ([]row, error) {
	floor, ours, err := b.oneStep(ctx, b.times(50, 15), b.fork, b.processes(1))
	if err != nil {
		return nil, err
	}
	r := row{Name: "one process step", Unit: "ms", Floor: floor.p50(), Ours: ours.p50(), P95: ours.at(0.95), N: len(ours)}
	return []row{r}, nil
}

// processRate is how many process steps a second one host does, their logs and
// status in the bucket, beside fork and exec by as many workers.
func processRate(ctx context.Context, b *bed) ([]row, error) {
	n := b.times(400, 150)
	yaml := b.processes(n)
	var floors, ours rates
	var spent, all time.Duration // of the fleet's own process; with all that it starts
	limit := b.span()
	for range b.times(3, 1) {
		if len(ours) > 0 && limit.over() {
			break
		}
		f, err := rate(ctx, 8, n, b.fork)
		if err != nil {
			return nil, err
		}
		before, err := b.fleet.cpu()
		if err != nil {
			return nil, err
		}
		allBefore, err := b.fleet.treeCPU()
		if err != nil {
			return nil, err
		}
		began := time.Now()
		if _, err := b.fleet.pass(ctx, yaml, nil); err != nil {
			return nil, err
		}
		after, err := b.fleet.cpu()
		if err != nil {
			return nil, err
		}
		allAfter, err := b.fleet.treeCPU()
		if err != nil {
			return nil, err
		}
		spent, all = spent+after-before, all+allAfter-allBefore
		floors, ours = append(floors, f), append(ours, float64(n)/time.Since(began).Seconds())
	}
	r := row{Name: "process steps, log and status in S3", Unit: "/s", Floor: floors.median(), Ours: ours.median(), N: n * len(ours)}
	return []row{
		r.withRatio(),
		{Name: "  processor time of dev, each", Unit: "ms", Ours: ms(spent) / float64(r.N), N: r.N, Note: "coordinator, agent and S3 in one"},
		{Name: "  with all that it starts, each", Unit: "ms", Ours: ms(all) / float64(r.N), N: r.N, Note: "gateway, inits and the steps' own programs"},
	}, nil
}
