package agentd

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/agent/fleet/disk"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

// Every key of the configuration reaches the agent.
func TestAgentSettings(t *testing.T) {
	dir := t.TempDir()
	err := os.WriteFile(filepath.Join(dir, agentFile), []byte(`
name: b1
zone: z1
queues: [linux]
tags: {ssd: "1"}
executors: [process]
slots: 3
capacity: {cpu: 7.5, memory: 28Gi, disk: 1Gi}
step_env: {GOPROXY: off}
disk: {start: 60, hard: 70, refuse: 80, min_free: 1Gi, roomy: 2Gi, fresh: 5m, caps: {cache: 3Gi}}
reclaim: all
warm_networks: 0
log_limit: 1Mi
log_spool: 2Mi
upload_deadline: 2h
docker_host: unix:///d.sock
runtime_dir: /run/x
gossip: {listen: "127.0.0.1:0", advertise: "127.0.0.2:0"}
seeds: ["s:1"]
coordinators: ["c:1"]
`), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("SLIPWAY_ZONE", "z2")
	s, err := Load("", dir, []string{"name=b2"})
	if err != nil {
		t.Fatal(err)
	}
	c, err := s.Config()
	if err != nil {
		t.Fatal(err)
	}
	for name, ok := range map[string]bool{
		"dir":       c.Dir == dir && c.RuntimeDir == "/run/x",
		"name":      c.Name == "b2" && c.Zone == "z2" && c.Queues[0] == "linux" && c.Tags["ssd"] == "1",
		"work":      c.Executors[0] == ci.ExecutorProcess && c.Slots == 3 && c.StepEnv["GOPROXY"] == "off" && c.WarmNetworks < 0,
		"capacity":  c.Capacity == ci.Resources{MilliCPU: 7500, Memory: 28 << 30, Disk: 1 << 30},
		"disk":      c.Disk.Start == 60 && c.Disk.Hard == 70 && c.Disk.Refuse == 80 && c.Disk.MinFree == 1<<30 && c.Disk.Roomy == 2<<30 && c.Disk.Fresh == 5*time.Minute && c.Disk.Caps[disk.Cache] == 3<<30,
		"logs":      c.LogLimit == 1<<20 && c.LogSpool == 2<<20 && c.UploadDeadline == 2*time.Hour,
		"engine":    c.Reclaim == "all" && c.DockerHost == "unix:///d.sock",
		"addresses": c.GossipBind == "127.0.0.1:0" && c.GossipAdvertise == "127.0.0.2:0" && c.Coordinators[0] == "c:1" && c.Seeds()[0] == "s:1",
	} {
		if !ok {
			t.Errorf("%s: %+v", name, c)
		}
	}
	c = WithDefaults(c, agentIdentity(t), slog.New(slog.DiscardHandler))
	if err := c.Check(); err != nil {
		t.Errorf("a good one: %v", err)
	}
	for _, set := range []string{
		"reclaim=most", "disk.caps=cash=1Gi", "capacity.cpu=lots", "slots=-1", "upload_deadline=-1h",
		"executors=dokcer", "disk.refuse=950", "disk.start=85", "disk.caps=cache=0", "gossip.listen=here", "seeds=ci-1", "coordinators=ci-1:7071,ci-2",
	} {
		s, err := Load("", dir, []string{set})
		if err == nil {
			c, err = s.Config()
		}
		if err == nil {
			err = WithDefaults(c, agentIdentity(t), slog.New(slog.DiscardHandler)).Check()
		}
		if ci.KindOf(err) != ci.Invalid {
			t.Errorf("%s: %v", set, err)
		}
	}
}

func agentIdentity(t *testing.T) *pki.Source {
	t.Helper()
	authority, err := pki.OpenAuthority(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	bundle, err := authority.Issue(pki.RoleAgent, "a1", nil, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	source, err := pki.NewSource(bundle)
	if err != nil {
		t.Fatal(err)
	}
	return source
}

func TestGossipBind(t *testing.T) {
	t.Parallel()
	for want, seeds := range map[string][]string{"127.0.0.1:0": {"127.0.0.1:7", "[::1]:8"}, "0.0.0.0:0": {"127.0.0.1:7", "10.0.0.1:7"}} {
		if got := gossipBind(seeds); got != want {
			t.Errorf("%v: %s", seeds, got)
		}
	}
	if got := gossipBind(nil); got != "0.0.0.0:0" {
		t.Errorf("without seeds: %s", got)
	}
}
