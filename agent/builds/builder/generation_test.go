package builder

import (
	"testing"
	"time"
)

func TestChooseGeneration(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name   string
		labels []string
		reset  bool
		want   generation
	}{
		{name: "first build"},
		{name: "unlabeled cache", labels: []string{""}},
		{name: "newest", labels: []string{"shop/web 7", "shop/web 9", "shop/web 0"}, want: 9},
		{name: "label of a base", labels: []string{"shop/base 7"}},
		{name: "reset", labels: []string{"shop/web 7"}, reset: true, want: 100},
		{name: "reset with a slow clock", labels: []string{"shop/web 200"}, reset: true, want: 201},
	} {
		var found []generation
		for _, label := range c.labels {
			found = append(found, parseGeneration(label, "shop/web"))
		}
		got := chooseGeneration(found, c.reset, time.Unix(100, 0))
		if got != c.want {
			t.Errorf("%s: got %d, want %d", c.name, got, c.want)
		}
	}
}
