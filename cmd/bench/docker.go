package main

import (
	"context"
	"fmt"
	"strings"
)

// container is a docker step of a workflow, a command of load.
func (b *bed) container(args ...string) string {
	return fmt.Sprintf("image: %q, pull: never, command: [%s]", b.image, strings.Join(append([]string{loadPath}, args...), ", "))
}

func (b *bed) naive(ctx context.Context) error { return b.engine.lifecycle(ctx, b.image) }

// dockerStep is one step from submit to its final state at the client, beside
// what anybody does to run one container.
func dockerStep(ctx context.Context, b *bed) ([]row, error) {
	floor, ours, err := b.oneStep(ctx, b.times(30, 10), b.naive, workflow(1, b.container()))
	if err != nil {
		return nil, err
	}
	r := row{Name: "one docker step", Unit: "ms", Floor: floor.p50(), Ours: ours.p50(), P95: ours.at(0.95), N: len(ours)}
	return []row{r.atMost(0.65)}, nil
}

// dockerParallel is how many containers a second come through the fleet, and
// through as many loops of the plain calls.
func dockerParallel(ctx context.Context, b *bed) ([]row, error) {
	yaml := workflow(1, b.container())
	var rows []row
	for _, workers := range []int{1, 2, 4, 8} {
		var floors, oursAll rates
		n := max(b.times(8, 4), b.times(4, 2)*workers) // in one batch
		limit := b.span()
		for range b.times(3, 1) {
			if len(oursAll) > 0 && limit.over() {
				break
			}
			f, err := rate(ctx, workers, n, b.naive)
			if err != nil {
				return rows, err
			}
			o, err := rate(ctx, workers, n, func(ctx context.Context) error {
				_, err := b.fleet.pass(ctx, yaml, nil)
				return err
			})
			if err != nil {
				return rows, err
			}
			floors, oursAll = append(floors, f), append(oursAll, o)
		}
		r := row{
			Name: fmt.Sprintf("containers, %d at once", workers), Unit: "/s",
			Floor: floors.median(), Ours: oursAll.median(), N: n * len(floors),
		}
		rows = append(rows, r.withRatio())
	}
	return rows, nil
}
