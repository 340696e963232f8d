package certs

import (
	"net"
	"slices"
	"testing"
)

// People call a coordinator by the name that stands among the seeds of all.
func TestNamesOfThisHost(t *testing.T) {
	t.Parallel()
	c := Names{Seeds: func() []string { return []string{"127.0.0.1:1", "localhost:1", "no port", "no-such-host.invalid:1"} }}
	if got := c.resolve(t.Context(), net.IPv4(127, 0, 0, 1)); !slices.Contains(got, "localhost") || slices.Contains(got, "no-such-host.invalid") {
		t.Errorf("names %q", got)
	}
	if got := c.resolve(t.Context(), net.IPv4(192, 0, 2, 1)); slices.Contains(got, "localhost") {
		t.Errorf("another host has the names %q", got)
	}
}
