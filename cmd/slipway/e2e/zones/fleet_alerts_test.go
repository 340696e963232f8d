//go:build e2e

package zones

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// signals is what an operator must see.
type signals struct {
	warning string   // is in the cluster's status; "" for no warning at all
	hosts   string   // the agents' states, in the API and in the metrics
	metric  string   // a query that has a result only during the fault
	alerts  []string // all that are pending or firing, sorted, without the prefix Slipway
}

const allReady = "ready ready"

// alertFaults break the first host or the last coordinator.
var alertFaults = []struct {
	name   string
	slow   bool
	inject func(f *watchedFleet, t *testing.T) (repair func())
	want   signals
	doctor string // matches a line of doctor's output on the broken machine
}{
	{
		name: "host is drained",
		inject: func(f *watchedFleet, t *testing.T) func() {
			f.must(t, "agent", "drain", "watch-a")
			return func() { f.must(t, "agent", "resume", "watch-a") }
		},
		want: signals{"", "draining ready", `slipway_agent_slots{of="usable"} == 2`, nil},
	},
	{
		name:   "host has a full disk",
		inject: func(f *watchedFleet, t *testing.T) func() { return fillInodes(t, f.hosts[0].dir) },
		want:   signals{"watch-a is refusing steps: the disk", "refusing ready", `slipway_agent_slots{of="usable"} == 2`, []string{"HostRefusing"}},
		doctor: "directories +fail .*inodes",
	},
	{
		name:   "host has a read-only disk",
		inject: func(f *watchedFleet, t *testing.T) func() { return makeReadOnly(t, f.hosts[0]) },
		want:   unhealthyWith("read-only file system"),
		doctor: "directories +fail .*read-only",
	},
	{
		name: "host fails its health command",
		inject: func(_ *watchedFleet, t *testing.T) func() {
			run(t, "ip", "-n", "watch-a", "link", "add", "broken", "type", "bridge")
			return func() { run(t, "ip", "-n", "watch-a", "link", "delete", "broken") }
		},
		want:   unhealthyWith("health_command failed"),
		doctor: "health command +fail",
	},
	{
		name: "host has a small MTU",
		inject: func(_ *watchedFleet, t *testing.T) func() {
			run(t, "ip", "-n", "watch-a", "link", "set", "eth0", "mtu", "1496")
			return func() { run(t, "ip", "-n", "watch-a", "link", "set", "eth0", "mtu", "1500") }
		},
		want:   signals{hosts: allReady},
		doctor: "MTU +warn +1500 in containers, and 1496 on eth0",
	},
	{
		name: "host is frozen", slow: true,
		inject: func(f *watchedFleet, t *testing.T) func() { return suspend(t, f.hosts[0].proc) },
		want:   signals{"silent: watch-a", "silent ready", `slipway_agent_slots{of="usable"} == 2`, []string{"AgentsSilent"}},
	},
	{
		name: "host has a hung engine", slow: true,
		inject: func(f *watchedFleet, t *testing.T) func() { return suspend(t, f.hosts[0].engine) },
		want:   unhealthyWith("Docker engine"),
	},
	{
		name: "host has no network in containers", slow: true,
		inject: func(f *watchedFleet, t *testing.T) func() { return f.stopForwarding(t, f.hosts[0]) },
		want:   unhealthyWith("has lost the network of its containers"),
		doctor: "containers +warn +containers do not reach",
	},
	{
		name: "hosts all have no network in containers", slow: true,
		inject: func(f *watchedFleet, t *testing.T) func() { return f.stopForwarding(t, f.hosts...) },
		want:   signals{"containers no longer reach", allReady, "slipway_agents_degraded == 2", []string{"HostDegraded"}},
	},
	{
		name: "host has a wrong key", slow: true,
		inject: func(f *watchedFleet, t *testing.T) func() { return f.useWrongKey(t, f.hosts[0]) },
		want:   unhealthyWith("cannot upload to the bucket"),
		doctor: "S3 +fail",
	},
	{
		name:   "hosts all have a wrong key",
		inject: func(f *watchedFleet, t *testing.T) func() { return f.useWrongKey(t, f.hosts...) },
		want:   signals{"uploads to the bucket fail", allReady, "slipway_agents_degraded == 2", []string{"HostDegraded"}},
	},
	{
		name:   "coordinator has a full disk",
		inject: func(f *watchedFleet, t *testing.T) func() { return fillInodes(t, f.home+"/wcc") },
		want:   signals{"wcc/raft has", allReady, "slipway_disk_low == 1", []string{"MemberDiskLow"}},
	},
	{
		name:   "coordinator leads with a slow disk",
		inject: func(f *watchedFleet, t *testing.T) func() { return f.slowDisk(t, f.coordinators[2]) },
		want:   slowDiskSignals,
	},
	{
		name: "coordinator follows with a slow disk", slow: true,
		inject: func(f *watchedFleet, t *testing.T) func() { return f.slowDisk(t, f.coordinators[0]) },
		want:   slowDiskSignals,
	},
	{
		name:   "coordinator has an expiring certificate",
		inject: func(f *watchedFleet, t *testing.T) func() { return f.issueCertificate(t, 72*time.Hour) },
		want:   signals{"api.pem expires on", allReady, `slipway_certificates{state="expiring"}`, []string{"CertificateExpiring"}},
		doctor: "API certificate +warn",
	},
	{
		name: "coordinator has an expired certificate", slow: true,
		inject: func(f *watchedFleet, t *testing.T) func() { return f.issueCertificate(t, time.Second) },
		want:   signals{"api.pem expired on", allReady, `slipway_certificates{state="expired"}`, []string{"CertificateExpired"}},
		doctor: "API certificate +fail",
	},
	{
		name: "coordinator is cut off from the bucket", slow: true,
		inject: func(f *watchedFleet, t *testing.T) func() { return f.cutOff(t, f.store.host) },
		want:   signals{"bucket has been unavailable", allReady, "slipway_object_store_up == 0", []string{"ObjectStoreDown"}},
	},
	{
		name: "coordinator is cut off from its peers",
		inject: func(f *watchedFleet, t *testing.T) func() {
			return f.cutOff(t, f.coordinators[0].host, f.coordinators[1].host)
		},
		want:   signals{"no other voter may fail", allReady, "slipway_raft_has_leader == 0", []string{"MemberCutOff", "MemberUnreachable"}},
		doctor: "cluster +fail +this coordinator has no leader",
	},
	{
		name: "coordinator is frozen", slow: true,
		inject: func(f *watchedFleet, t *testing.T) func() { return suspend(t, f.coordinators[2].proc) },
		want:   signals{"does not answer", allReady, "up == 0", []string{"MemberDown", "MemberUnreachable"}},
	},
	{
		name: "coordinators have no quorum", slow: true,
		inject: func(f *watchedFleet, t *testing.T) func() {
			return suspend(t, f.coordinators[1].proc, f.coordinators[2].proc)
		},
		want: signals{"there is no leader", allReady, "slipway_raft_unreachable_members == 2", []string{"MemberDown", "MemberUnreachable", "NoLeader"}},
	},
}

func unhealthyWith(warning string) signals {
	return signals{warning, "unhealthy ready", `slipway_agent_free_slots == 2`, []string{"HostUnhealthy"}}
}

// TestE2EAlerts checks that the status, the metrics, doctor and a Prometheus server with the shipped rules agree
// on each fault, and that the repair clears them. A pending alert counts: alerts_test.yaml tests the delays.
// CI skips the slow faults.
//
//test:suite e2e chaos
//test:long
func TestE2EAlerts(t *testing.T) {
	f := newWatchedFleet(t)
	f.await(t, signals{hosts: allReady, metric: "count(slipway_clock_offset_seconds) == 3 * 5"}) // each member measures all nodes
	f.wantDoctor(t, "host", "containers +ok .*they reach", "MTU +ok", "S3 +ok", "clock +ok .*the bucket")
	f.wantDoctor(t, "coordinator", "cluster +ok", "API certificate +ok", "clock +ok .*the bucket", "clock +ok .*:7071")
	for _, fault := range alertFaults {
		if fault.slow && !testkit.Full() {
			continue
		}
		passed := t.Run(fault.name, func(t *testing.T) {
			repair := fault.inject(f, t)
			func() {
				defer repair()
				f.await(t, fault.want)
				if fault.doctor != "" {
					f.wantDoctor(t, strings.Fields(fault.name)[0], fault.doctor)
				}
			}()
			f.await(t, signals{hosts: allReady, metric: `slipway_agent_free_slots == 4`})
			if fault.want.metric != "" {
				until(t, "the metric clears", func() bool { return f.holds("absent(" + fault.want.metric + ")") })
			}
		})
		if !passed {
			return
		}
	}
}

func suspend(t *testing.T, processes ...*proc) (repair func()) {
	send := func(s syscall.Signal) {
		for _, p := range processes {
			p.signal(t, s)
		}
	}
	send(syscall.SIGSTOP)
	return func() { send(syscall.SIGCONT) }
}

// fillInodes leaves 3% of a file system's inodes.
func fillInodes(t *testing.T, dir string) (repair func()) {
	var st syscall.Statfs_t
	err := syscall.Statfs(dir, &st)
	if err != nil {
		t.Fatal(err)
	}
	for i := range st.Ffree - st.Files*3/100 {
		err = os.MkdirAll(fmt.Sprint(dir, "/foreign/", i), 0o755)
		if err != nil {
			t.Fatal(err)
		}
	}
	return func() { run(t, "rm", "-r", dir+"/foreign") }
}

func (f *watchedFleet) cutOff(t *testing.T, from ...*host) (repair func()) {
	f.net.cut(t, f.coordinators[2].host, both, from...)
	return func() { f.net.heal(t) }
}

// stopForwarding breaks the network of the hosts' containers, and fails a step on each.
func (f *watchedFleet) stopForwarding(t *testing.T, hosts ...*serviceHost) (repair func()) {
	// A firewall rule stays, whereas an engine can turn ip_forward on again.
	change := func(action string) {
		for _, h := range hosts {
			run(t, "ip", "netns", "exec", h.host.name, "iptables", "-w", "-t", "mangle", action, "FORWARD", "-j", "DROP")
		}
	}
	change("-I")
	for _, h := range hosts {
		f.runOn(t, h, "exit 1")
	}
	return func() { change("-D") }
}

// useWrongKey starts a step on each host whose uploads the bucket refuses. The steps must pass after the repair.
func (f *watchedFleet) useWrongKey(t *testing.T, hosts ...*serviceHost) (repair func()) {
	restart := func(env ...string) {
		for _, h := range hosts {
			h.Kill()
			h.env = slices.Concat(f.env, env)
			h.start(t)
			h.ready(t, &struct{}{})
		}
	}
	restart("AWS_SECRET_ACCESS_KEY=wrong")
	var runs []string
	for _, h := range hosts {
		runs = append(runs, f.runOn(t, h, "echo done"))
	}
	return func() {
		restart()
		for _, id := range runs {
			r := f.final(t, id)
			if r.GetState() != "passed" {
				t.Errorf("after the repair:\n%s", text(r))
			}
		}
	}
}
