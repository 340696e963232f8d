package engines

import (
	"slices"
	"testing"
)

func TestLoopbackStaysInsecure(t *testing.T) {
	t.Parallel()
	for name, inherited := range map[string][]string{
		"a host with the default list": {"::1/128", "127.0.0.0/8"},
		"a host with its own list":     {"registry.example.com:5000"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			got, _ := settings{Insecure: inherited}.daemonConfig(1500, 29, snapshotter)["insecure-registries"].([]string)
			for _, want := range append(inherited, "127.0.0.0/8") {
				first := slices.Index(got, want)
				if first < 0 || slices.Contains(got[first+1:], want) {
					t.Errorf("%q does not have %s once", got, want)
				}
			}
		})
	}
}
