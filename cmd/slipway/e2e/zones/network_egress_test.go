//go:build e2e

package zones

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	probeImage = "slipway-test/busybox:latest"
	// publicAddress is not private, and exists only in the test's own network.
	publicAddress = "203.0.113.7"
)

// guardedService tries a forbidden port from its first moment on.
const guardedService = `service: guarded
deploy:
  command: [sh, -c, "while :; do nc -w 1 10.77.0.1 9002 & sleep 1; done"]
  health: { command: ["true"], interval: 500ms, timeout: 20s, healthy_after: 0 }
  stop: { signal: SIGKILL }
  volumes: ["pin:/pin"]
jobs:
  probe: { command: [sh, -c, "! nc -w 1 10.77.0.1 9003"] }
peers: [open]
resources: { files: { type: s3 } }
egress: [%s]
`

const openService = `service: open
deploy:
  command: [sh, -c, "mkdir /www; echo hello >/www/index.html; exec httpd -f -p 8080 -h /www"]
  port: 8080
  health: { interval: 500ms, timeout: 20s, healthy_after: 0 }
  stop: { signal: SIGKILL }
peers: [{ name: legacy, url: "tcp://10.77.0.1:9004" }]
`

const egressWorkflow = `steps:
  - id: probe
    image: slipway-test/busybox:latest
    pull: never
    checkout: false
    runs_in: environment
    service: guarded
    s3: true
    run: |
      if nc -w 1 10.77.0.1 9005; then exit 1; fi
      nc -w 60 10.77.0.1 9001 | grep hello
      (wget -O- "$AWS_ENDPOINT_URL_S3" 2>&1 || true) | grep 'HTTP/1.1 4'
`

// egressProof is a fleet whose surroundings count the connections that reach them.
type egressProof struct {
	*hostingFleet
	host *serviceHost // of the service guarded
	// reached counts TCP connections by port, and queries DNS queries.
	reached, queries map[int]*atomic.Int64
}

// TestE2EEgress connects from instances, jobs and steps to listeners beside the hosts.
//
//test:once
//test:long
func TestE2EEgress(t *testing.T) {
	p := startEgressProof(t)
	p.do(t, openService, "deploy", "beta", "-f", "-", "--image", probeImage, "--wait")
	p.deploy(t, "10.77.0.1:9001, internet:9006")
	p.host = p.hosts[len(p.hosts[1].containers("guarded"))]

	p.checkInstance(t)
	p.do(t, "", "job", "start", "beta", "probe", "--service", "guarded", "--wait")
	p.do(t, egressWorkflow, "run", "-f", "-", "--environment", "beta", "--wait")
	p.awaitBlocked(t, "guarded", "10.77.0.1:9002", "10.77.0.1:9003", "10.77.0.1:9005", "10.77.0.1:9001/udp", "10.77.0.1:9006")
	if shown := p.do(t, "", "service", "show", "beta", "--service", "guarded"); !strings.Contains(shown, "10.77.0.1:9005") {
		t.Errorf("service show lacks the step's connection:\n%s", shown)
	}
	p.reboot(t)
	for _, port := range []int{9002, 9003, 9005} {
		if n := p.reached[port].Load(); n > 0 {
			t.Fatalf("%d connections have reached the forbidden port %d", n, port)
		}
	}
	p.checkPolicy(t)

	p.flushFirewall(t, p.host)
	until(t, "the rules return after a reload of the firewall", func() bool { return !p.connects("guarded", "-w 1 10.77.0.1 9003") })
}

func startEgressProof(t *testing.T) *egressProof {
	p := &egressProof{hostingFleet: startEngines(t, "egress", probeImage), reached: map[int]*atomic.Int64{}, queries: map[int]*atomic.Int64{}}
	run(t, "ip", "addr", "add", publicAddress+"/32", "dev", "lo")
	p.listen(t)
	for _, h := range p.hosts {
		h.awaitEngine(t)
		out, err := exec.Command("sh", "-ec", `docker save "$1" | docker -H "$0" load`, h.socket(), probeImage).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	p.raftMultiplier = 3
	p.foundCoordinators(t, "e", "membership: { stabilise: 1s, dead_after: 10m }\nagents: { heartbeat: 1s, suspect_after: 8s, lost_after: 30s }\n")
	p.must(t, "env", "create", "beta", "--tier", "development")
	p.startAgents(t, "--set", "warm_networks=0")
	return p
}

// listen greets on the TCP ports 9001 to 9006, and counts the queries to the hosts' DNS server.
func (p *egressProof) listen(t *testing.T) {
	resolvConf := p.home + "/resolv.conf"
	err := os.WriteFile(resolvConf, []byte("nameserver "+hub+"\n"), 0o644)
	if err == nil {
		err = syscall.Mount(resolvConf, "/etc/resolv.conf", "", syscall.MS_BIND, "")
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Unmount("/etc/resolv.conf", syscall.MNT_DETACH) })
	tasks := lifecycle.NewTasks(context.Background())
	t.Cleanup(func() { _ = tasks.Stop() })
	for port := 9001; port <= 9006; port++ {
		l, err := net.Listen("tcp", fmt.Sprint(":", port))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close() })
		count := &atomic.Int64{}
		p.reached[port] = count
		tasks.Go("listener", func(context.Context) {
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				count.Add(1)
				fmt.Fprintln(conn, "hello")
				_ = conn.Close()
			}
		})
	}
	for _, port := range []int{53, 9001} {
		conn, err := net.ListenPacket("udp", fmt.Sprint(hub, ":", port))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		count := &atomic.Int64{}
		p.queries[port] = count
		tasks.Go("DNS server", func(context.Context) { refuseQueries(conn, count) })
	}
}

// refuseQueries answers that no name exists, and counts the queries for probe.test.
func refuseQueries(conn net.PacketConn, count *atomic.Int64) {
	query := make([]byte, 512)
	for {
		n, from, err := conn.ReadFrom(query)
		if err != nil {
			return
		}
		if strings.Contains(string(query[:n]), "\x05probe\x04test") {
			count.Add(1)
		}
		query[2], query[3] = 0x81, 0x83
		_, _ = conn.WriteTo(query[:n], from)
	}
}

func (p *egressProof) deploy(t *testing.T, rules string) {
	t.Helper()
	p.do(t, fmt.Sprintf(guardedService, rules), "deploy", "beta", "-f", "-", "--image", probeImage, "--wait")
}

func (p *egressProof) shell(service, script string) (string, error) {
	return p.try("", "service", "exec", "beta", "--service", service, "--", "sh", "-c", script)
}

// connects reports whether nc with these arguments is greeted.
func (p *egressProof) connects(service, args string) bool {
	out, _ := p.shell(service, "nc "+args)
	return strings.Contains(out, "hello")
}

func (p *egressProof) checkInstance(t *testing.T) {
	t.Helper()
	// Each line prints its label if it gets an answer. A denial waits for its timeout.
	out, err := p.shell("guarded", fmt.Sprintf(`try() { label=$1; shift; "$@" 2>&1 | grep -qE 'hello|HTTP/1.1' && echo $label; }
		gateway=$(hostname -i | sed 's/[0-9]*$/1/')
		try listed nc -w 60 %[1]s 9001 &
		try internet nc -w 60 %[2]s 9006 &
		try peer wget -qO- http://open/ &
		try bucket wget -qO- "$AWS_ENDPOINT_URL_S3" &
		try private-is-not-internet nc -w 2 %[1]s 9006 &
		try other-address nc -w 2 %[2]s 9001 &
		try host timeout 2 wget -qO- http://%[3]s:7080/ &
		try gateway timeout 2 wget -qO- http://$gateway:7080/ &
		try udp timeout 2 nslookup probe.test %[1]s:9001 &
		try dns wget -qO- http://probe.test/ &
		grep eth0 /proc/net/if_inet6
		wait`, hub, publicAddress, p.host.engine.host.addr))
	answered := slices.Sorted(slices.Values(strings.Fields(out)))
	if err != nil || strings.Join(answered, " ") != "bucket internet listed peer" {
		t.Fatalf("the instance has reached %v: %v", answered, err)
	}
	if dns, udp := p.queries[53].Load(), p.queries[9001].Load(); dns == 0 || udp > 0 {
		t.Errorf("%d queries have reached the hosts' DNS server, and %d a forbidden one", dns, udp)
	}
}

func (p *egressProof) awaitBlocked(t *testing.T, service string, destinations ...string) {
	t.Helper()
	p.awaitService(t, service, "shows its blocked connections", func(s *pb.Service) bool {
		return !slices.ContainsFunc(destinations, func(want string) bool {
			return !slices.ContainsFunc(s.GetEgress().GetBlocked(), func(c *pb.BlockedConnection) bool { return c.GetDestination() == want })
		})
	})
}

func (p *egressProof) flushFirewall(t *testing.T, h *serviceHost) {
	t.Helper()
	out, err := h.engine.host.command("sh", "-ec", "iptables -t mangle -F; iptables -t mangle -X").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// reboot starts the host again without its rules.
func (p *egressProof) reboot(t *testing.T) {
	t.Helper()
	p.host.powerOff(t)
	p.flushFirewall(t, p.host)
	p.host.engine.start(t)
	p.host.awaitEngine(t)
	p.host.start(t)
	until(t, "the service runs again", func() bool { return p.connects("guarded", "-w 5 10.77.0.1 9001") })
}

// checkPolicy bounds a running service that has no rules of its own.
func (p *egressProof) checkPolicy(t *testing.T) {
	t.Helper()
	until(t, "the service without rules reaches its peer", func() bool { return p.connects("open", "-w 5 legacy 9004") })
	if !p.connects("open", "-w 60 10.77.0.1 9004") {
		t.Fatal("the service without rules is blocked")
	}
	p.do(t, "policy: network\negress: 10.77.0.0/24:9001", "policy", "apply", "-f", "-")
	until(t, "the policy is in force", func() bool {
		return !p.connects("open", "-w 1 10.77.0.1 9004") && !p.connects("open", "-w 5 legacy 9004")
	})
	if !p.connects("open", "-w 60 10.77.0.1 9001") {
		t.Error("the policy blocks what it allows")
	}
	until(t, "the policy cuts the service's own rule", func() bool { return !p.connects("guarded", "-w 1 "+publicAddress+" 9006") })
	_, err := p.try(fmt.Sprintf(guardedService, "10.77.0.1:9002"), "deploy", "beta", "-f", "-", "--image", probeImage)
	if err == nil || !strings.Contains(err.Error(), "exceeds cluster policy network v1") {
		t.Errorf("a deployment beyond the policy: %v", err)
	}
	p.do(t, "", "policy", "rm", "network")
	until(t, "the policy is lifted", func() bool { return p.connects("open", "-w 1 10.77.0.1 9004") })
}
