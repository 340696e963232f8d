package egress

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/service"
)

func testNetwork() *Network {
	return &Network{
		Key: service.Key{Environment: "beta", Service: "api"}, Subnet: netip.MustParsePrefix("10.212.7.0/24"),
		Own: &service.Egress{Rules: []service.EgressRule{{Network: service.Internet, Protocol: "tcp", From: 443, To: 443}}},
	}
}

// Both backends of iptables accept the scripts, and are left without rules.
func TestScriptsOnBothBackends(t *testing.T) {
	testkit.Integration(t)
	needs.Root(t)
	for _, backend := range []string{"nft", "legacy"} {
		t.Run(backend, func(t *testing.T) {
			needs.Program(t, "iptables-"+backend)
			small := testNetwork()
			large := testNetwork()
			large.Bounds = []service.Egress{{Rules: []service.EgressRule{{Network: "0.0.0.0/0"}}}}
			large.Earlier = []Containers{{Addresses: []netip.Addr{netip.MustParseAddr("10.212.7.2")}}}
			check := checkScript([]netip.Prefix{small.Subnet})
			script := fmt.Sprintf(`set -e
				shims=%q
				for name in iptables ip6tables; do ln -s "$(command -v $name-%[2]s)" "$shims/$name"; done
				ln -s "$(command -v iptables-%[2]s-restore)" "$shims/iptables-restore"
				export PATH=$shims:$PATH XTABLES_LOCKFILE=$shims/lock
				chains() { iptables -t mangle -S | grep -c '^-N' || true; }
				sh -c "$1"; chains
				sh -c "$2"; chains
				sh -c "$3"; ls /proc/net/ipt_hashlimit | wc -l
				sh -c "$4"; chains
				ip6tables -t mangle -S | grep -c slw || true
				sh -c "$3" || echo missing`, t.TempDir(), backend)
			args := []string{"--net", "sh", "-c", script, "sh", installScript(large), installScript(small), check, removeScript(small.Subnet)}
			out, err := exec.CommandContext(t.Context(), "unshare", args...).Output()
			if exit, failed := errors.AsType[*exec.ExitError](err); failed {
				t.Fatalf("%s%s", out, exit.Stderr)
			}
			if got := strings.Join(strings.Fields(string(out)), " "); got != "5 3 3 0 0 missing" {
				t.Errorf("got %q: %v", got, err)
			}
		})
	}
}

func TestFailedInstallIsRetriedAndCleanedUp(t *testing.T) {
	path := filepath.Join(t.TempDir(), "egress.json")
	var scripts int
	failure := errors.New("no iptables")
	run := func(context.Context, string) error {
		scripts++
		return failure
	}
	f := New(path, run)
	if f.Install(t.Context(), testNetwork()) == nil {
		t.Fatal("the failure is not reported")
	}
	failure = nil
	err := errors.Join(f.Install(t.Context(), testNetwork()), f.Install(t.Context(), testNetwork()))
	if err != nil || scripts != 2 {
		t.Errorf("%d scripts ran, want a retry and no repetition: %v", scripts, err)
	}
	if known := New(path, run).Subnets(); len(known) != 1 {
		t.Errorf("the next agent knows of %v", known)
	}
}

func TestParseMeter(t *testing.T) {
	const text = "599 0.0.0.0:0->192.0.2.7:443 160000 160000 32000\n539 0.0.0.0:0->192.0.2.8:80 1 1 1\nnonsense\n"
	got := parseMeter(text, "tcp", time.Unix(1000, 0))
	if len(got) != 2 || got[0].To.String() != "192.0.2.7:443" || got[0].At != 1000 || got[1].At != 940 {
		t.Errorf("%+v", got)
	}
}

func TestResolvers(t *testing.T) {
	rules := resolverRules(nameservers("# nameserver 192.0.2.9\nnameserver 127.0.0.53\nnameserver fe80::1%eth0\nnameserver\t10.0.0.2 # VPC\n"))
	if got := (&service.Egress{Rules: rules}).String(); got != "10.0.0.2:53/udp, 10.0.0.2:53" {
		t.Errorf("got %s", got)
	}
}
