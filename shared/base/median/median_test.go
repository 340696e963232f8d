package median

import "testing"

func TestOf(t *testing.T) {
	for name, c := range map[string]struct {
		values []float64
		want   float64
	}{
		"no value":       {nil, 0},
		"an odd number":  {[]float64{9, 1, 2}, 2},
		"an even number": {[]float64{720, 6}, 363},
	} {
		if Of(c.values) != c.want {
			t.Errorf("%s: got %g, want %g", name, Of(c.values), c.want)
		}
	}
}
