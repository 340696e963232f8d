package instance

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/service"
)

func TestHealth(t *testing.T) {
	t.Parallel()
	// One check per second: + passes, - fails. States: starting, healthy, unhealthy.
	for results, want := range map[string]string{
		"+++":      "ssh",
		"++-+++":   "sssssh",
		"+++--+--": "sshhhhhh",
		"+++---+":  "sshhhuh",
		"-----":    "sssss",
	} {
		h := health{state: service.StateStarting, interval: time.Second, healthyAfter: 2 * time.Second}
		got := ""
		for i, r := range results {
			if next := h.observe(time.Unix(int64(i), 0), r == '+'); next <= 0 || next > h.interval {
				t.Errorf("%s: next check in %s", results, next)
			}
			got += string(h.state[0])
		}
		if got != want {
			t.Errorf("%s: states %s, want %s", results, got, want)
		}
	}
}

func TestRestartLimit(t *testing.T) {
	t.Parallel()
	// One check per second: + passes, - fails, R fails and restarts the container.
	for _, want := range []string{"--+--+--R", "--R----R--------R", "--R+--R"} {
		limit, got := restartLimit{deadline: 2 * time.Second}, []rune(strings.ReplaceAll(want, "R", "-"))
		for i, result := range got {
			if _, over := limit.exceeded(time.Unix(int64(i), 0), result == '+'); over {
				got[i], limit.failingSince = 'R', time.Time{}
			}
		}
		if string(got) != want {
			t.Errorf("got %s, want %s", string(got), want)
		}
	}
}

func TestFreeSubnet(t *testing.T) {
	t.Parallel()
	pool := netip.MustParsePrefix("10.9.0.0/21")
	taken := []netip.Prefix{netip.MustParsePrefix("10.9.2.0/23"), netip.MustParsePrefix("10.9.7.9/32")}
	for i := range 5 {
		subnet, ok := freeSubnet(pool, taken, fmt.Sprint(i))
		if !ok || !pool.Contains(subnet.Addr()) || slices.ContainsFunc(taken, subnet.Overlaps) {
			t.Fatalf("got %s with %v taken", subnet, taken)
		}
		taken = append(taken, subnet)
	}
	if subnet, ok := freeSubnet(pool, taken, ""); ok {
		t.Errorf("got %s from a full pool", subnet)
	}
}

const routeTable = `Iface	Destination	Gateway 	Flags	RefCnt	Use	Metric	Mask		MTU	Window	IRTT
eth0	00000000	0100A8C0	0003	0	0	0	00000000	0	0	0
tun0	0000000A	0100080A	0003	0	0	0	000000FF	0	0	0
tun0	0000D50A	0100080A	0003	0	0	0	0000FFFF	0	0	0
eth1	0000C00A	00000000	0001	0	0	0	0000C0FF	0	0	0
`

func TestParseRoutes(t *testing.T) {
	t.Parallel()
	if got := fmt.Sprint(parseRoutes(routeTable, DefaultSubnets)); got != "[10.213.0.0/16 10.192.0.0/10]" {
		t.Error(got)
	}
}

func FuzzParseRoutes(f *testing.F) {
	f.Add(routeTable)
	f.Fuzz(func(t *testing.T, text string) {
		for _, route := range parseRoutes(text, DefaultSubnets) {
			if !route.IsValid() {
				t.Errorf("invalid route from %q", text)
			}
		}
	})
}

func TestOpenedPortIsNoticedSoon(t *testing.T) {
	t.Parallel()
	for opens := time.Millisecond; opens < time.Minute; opens += opens / 7 {
		h := health{state: service.StateStarting, interval: 2 * time.Second}
		var now time.Duration
		checks := 0
		for ; now < opens; checks++ {
			now += h.awaitPort()
		}
		if late := now - opens; late > min(opens/8+firstPortCheck, h.interval) || checks > 100 {
			t.Errorf("a port that opens after %s is noticed %s later, after %d checks", opens, late, checks)
		}
	}
}

func TestClosedPortRestartsTheHealthyPeriod(t *testing.T) {
	t.Parallel()
	h := health{state: service.StateStarting, interval: time.Second, healthyAfter: 2 * time.Second}
	h.observe(time.Unix(0, 0), true)
	h.awaitPort()
	h.observe(time.Unix(2, 0), true)
	if h.state != service.StateStarting {
		t.Errorf("the state is %s after one passed check", h.state)
	}
}
