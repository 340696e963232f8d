package instance

import (
	"slices"
	"testing"
	"time"
)

func TestReplayFilter(t *testing.T) {
	t.Parallel()
	cases := []struct {
		name       string
		now        int64
		read, want []int64
	}{
		{"a replay", 9, []int64{1, 2, 3, 4, 2, 3, 4, 5}, []int64{1, 2, 3, 4, 5}},
		{"lines of one instant", 9, []int64{1, 1, 2, 2}, []int64{1, 1, 2, 2}},
		{"a clock that was set back", 5, []int64{8, 9, 3, 4}, []int64{8, 9, 3, 4}},
	}
	for _, c := range cases {
		var filter replayFilter
		var got []int64
		for _, at := range c.read {
			if !filter.repeats(time.Unix(at, 0), time.Unix(c.now, 0)) {
				got = append(got, at)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
