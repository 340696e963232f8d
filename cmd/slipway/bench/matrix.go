package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// matrixScale compares a matrix of 1,000 process steps with one of 100, each from submit
// until the client sees the final state.
func matrixScale(ctx context.Context, b *bed) ([]row, error) {
	var small, large rates
	for range b.times(3, 1) {
		for _, side := range []struct {
			steps int
			times *rates
		}{{100, &small}, {1000, &large}, {100, &small}} {
			began := time.Now()
			if _, err := b.fleet.pass(ctx, b.matrix(side.steps), nil); err != nil {
				return nil, err
			}
			*side.times = append(*side.times, ms(time.Since(began)))
		}
	}
	r := row{Name: "matrix of 1,000", Unit: "ms", Floor: small.median(), Ours: large.median(), N: len(large), Note: "the floor is a matrix of 100"}
	return []row{r.atMost(12)}, nil
}

// matrix returns a workflow with n combinations. Its name is unique, so that the
// coordinator stores it again each time.
func (b *bed) matrix(n int) string {
	values := make([]string, n/10)
	for i := range values {
		values[i] = strconv.Itoa(i)
	}
	return fmt.Sprintf(`name: matrix-%d
steps:
  - matrix: { a: [%s], b: [0, 1, 2, 3, 4, 5, 6, 7, 8, 9] }
    env: { CELL: "${{ matrix.a }}/${{ matrix.b }}" }
    executor: process
    command: [%s]
`, time.Now().UnixNano(), strings.Join(values, ", "), b.word)
}
