package hostprobe

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestNetworkWatch(t *testing.T) {
	t.Parallel()
	type probe struct {
		after            time.Duration
		host, containers string // the servers that they reach
		fault            bool
	}
	for name, probes := range map[string][]probe{
		"lost and repaired":                  {{0, "ab", "ab", false}, {0, "ab", "", true}, {0, "ab", "ab", false}},
		"always closed to containers":        {{0, "ab", "", false}, {0, "ab", "", false}},
		"closed to containers since a day":   {{0, "ab", "ab", false}, {0, "ab", "", true}, {reachedLife, "ab", "", false}},
		"one server is closed to containers": {{0, "ab", "ab", false}, {0, "ab", "b", false}},
		"all servers are down":               {{0, "ab", "ab", false}, {0, "", "", false}},
		"the only open server is down":       {{0, "ab", "a", false}, {0, "b", "", false}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var now probe
				w := NewNetworkWatch(Network{
					Servers:       func() []string { return []string{"a", "b"} },
					FromHost:      func(_ context.Context, s string) (string, bool) { return s, strings.Contains(now.host, s) },
					FromContainer: func(_ context.Context, s string) (bool, error) { return strings.Contains(now.containers, s), nil },
				})
				for _, now = range probes {
					<-time.After(now.after)
					err := w.Probe(t.Context())
					if (err != nil) != now.fault {
						t.Errorf("%+v: the fault is %v", now, err)
					}
				}
			})
		})
	}
}

func TestUplink(t *testing.T) {
	t.Parallel()
	find := func(name string) (*net.Interface, error) {
		mtu := map[string]int{"eth0": 1460, "docker0": 1500, "wg0": 1280}[name]
		if mtu == 0 {
			return nil, errors.New("no such interface")
		}
		return &net.Interface{Name: name, MTU: mtu}, nil
	}
	for name, c := range map[string]struct{ routes, want string }{
		"a tunnel beside the default route": {"wg0\t0000000A\neth0\t00000000\n", "eth0"},
		"no default route":                  {"docker0\t000011AC\neth0\t0000000A\n", "eth0"},
	} {
		got := uplinkIn("Iface\tDestination\n"+c.routes, find)
		if got == nil || got.Name != c.want {
			t.Errorf("%s: the uplink is %v", name, got)
		}
	}
}
