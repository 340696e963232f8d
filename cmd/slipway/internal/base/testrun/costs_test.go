package main

import (
	"fmt"
	"maps"
	"math"
	"strings"
	"testing"
)

func TestParseCosts(t *testing.T) {
	for _, c := range []struct{ name, text, want string }{
		{"comments and spacing", "# header\r\n\r\n  1.5\ta # why\r\n2 b", "map[a:1.5 b:2]"},
		{"no name", "1 a\n2\n", `2: invalid row "2"`},
		{"conflict marker", "<<<<<<< HEAD\n", "1: invalid row"},
		{"negative", "-1 a", "invalid row"},
		{"not a number", "NaN a", "invalid row"},
		{"infinite", "Inf a", "invalid row"},
	} {
		t.Run(c.name, func(t *testing.T) {
			table, err := parseCosts(c.text)
			got := fmt.Sprint(map[string]float64(table), err)
			if !strings.Contains(got, c.want) {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

func FuzzParseCosts(f *testing.F) {
	f.Add("# header\n 1.5 e2e/a\n2 make/b\n")
	f.Fuzz(func(t *testing.T, text string) {
		table, err := parseCosts(text)
		if err != nil {
			return
		}
		again, err := parseCosts(table.String())
		if err != nil || again.String() != table.String() {
			t.Errorf("%q was written as %q, and read as %q: %v", text, table, again, err)
		}
	})
}

func TestSlowdown(t *testing.T) {
	table := costTable{"unit/a": 1000, "unit/tiny": 0.1, "make/terraform": 1000}
	for _, c := range []struct {
		name     string
		measured costTable
		want     float64
	}{
		{"nothing measured", nil, 1},
		{"half the speed", costTable{"unit/a": 2000}, 2},
		{"one outlier", costTable{"unit/tiny": 1}, 1},
		{"new tests and warm caches", costTable{"unit/new": 500, "make/terraform": 1}, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := table.slowdown(c.measured); math.Abs(got-c.want) > 0.05 {
				t.Errorf("got %.2f, want %.2f", got, c.want)
			}
		})
	}
}

func TestRefreshOnASlowerMachine(t *testing.T) {
	table := costTable{"unit/a": 100000, "e2e/deferred": 7, "e2e/deleted": 7, "e2e/grown": 10, "e2e/noisy": 10}
	measured := costTable{"unit/a": 200000, "e2e/grown": 60, "e2e/noisy": 22, "e2e/new": 8}
	got := table.refreshed(measured, strings.Fields("unit/a e2e/deferred e2e/grown e2e/noisy e2e/new e2e/unmeasured"))
	want := costTable{"unit/a": 100000, "e2e/deferred": 7, "e2e/grown": 30, "e2e/noisy": 10, "e2e/new": 4}
	if !maps.EqualFunc(got, want, func(a, b float64) bool { return math.Abs(a-b) < 0.1 }) {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}
