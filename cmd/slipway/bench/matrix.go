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
	took, cpu := map[int]rates{}, map[int]rates{}
	for range b.times(3, 1) {
		for _, steps := range []int{100, 1000, 100} {
			before, err := b.fleet.cpu()
			if err != nil {
				return nil, err
			}
			began := time.Now()
			if _, err := b.fleet.pass(ctx, b.matrix(steps), nil); err != nil {
				return nil, err
			}
			took[steps] = append(took[steps], ms(time.Since(began)))
			after, err := b.fleet.cpu()
			if err != nil {
				return nil, err
			}
			cpu[steps] = append(cpu[steps], ms(after-before))
		}
	}
	compare := func(name string, of map[int]rates) row {
		return row{Name: name, Unit: "ms", Floor: of[100].median(), Ours: of[1000].median(), N: len(of[1000]), Note: "the floor is a matrix of 100"}
	}
	return []row{compare("matrix of 1,000", took).atMost(12), compare("  CPU time of dev", cpu).withRatio()}, nil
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
