package coordinatord

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/cluster/consensus"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/s3dev/s3devtest"
)

func coordinatorYAML(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "coordinator.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestCoordinatorSettings(t *testing.T) {
	path := coordinatorYAML(t, `data_dir: /data
zone: z1
seeds: [a:1, b:2]
bootstrap_expect: 3
raft_multiplier: 3
store: { bucket: file, prefix: /ci/ }
agents: { heartbeat: 1s, self_fence: 30s }
membership: { voters: 3, dead_after: 1m }
`)
	t.Setenv("SLIPWAY_STORE_BUCKET", "env")
	t.Setenv("SLIPWAY_ZONE", "z2")
	f, err := Load(path, []string{"zone=z3"})
	if err != nil {
		t.Fatal(err)
	}
	c := f.Config()
	if c.Dir != "/data" || c.Zone != "z3" || c.Bucket.Bucket != "env" || c.Prefix != "ci" || c.Heartbeat != time.Second ||
		c.Fencing.SelfFence != 30*time.Second || c.Membership.Voters != 3 || c.Membership.DeadAfter != time.Minute ||
		c.Profile != consensus.Region().Times(3) || c.NodeListen != "0.0.0.0:7071" || f.SecretFile != "/data/cluster.secret" {
		t.Errorf("got %+v of %+v", c, f)
	}
	if n, err := f.expect(false); n != 3 || err != nil {
		t.Errorf("expects %d, %v", n, err)
	}
}

func TestRejoinWindow(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]time.Duration{"": 336 * time.Hour, "rejoin_window: 1h": time.Hour, "rejoin_window: 0s": -1} {
		f, err := Load(coordinatorYAML(t, "store: { bucket: b }\n"+text), nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := f.Config().RejoinWindow; got != want {
			t.Errorf("%q gives %s, want %s", text, got, want)
		}
	}
}

// Only Amazon is known to have a name in the DNS for every bucket.
func TestPathStyle(t *testing.T) {
	t.Parallel()
	for store, want := range map[string]bool{
		"": false, "endpoint: 'https://s3.eu-central-1.amazonaws.com'": false, "endpoint: 'https://s3.cn-north-1.amazonaws.com.cn'": false,
		"endpoint: 'http://minio.internal:9000'": true, "endpoint: 'http://minio.internal:9000', path_style: false": false,
		"endpoint: 'https://s3.amazonaws.com', path_style: true": true,
	} {
		f, err := Load(coordinatorYAML(t, "store: { bucket: b, "+store+" }\n"), nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := f.Config().Bucket.PathStyle; got != want {
			t.Errorf("store: { %s }: path style %v, want %v", store, got, want)
		}
	}
}

func TestCoordinatorSettingsRefused(t *testing.T) {
	t.Parallel()
	const good = "store: { bucket: b }\n"
	for name, c := range map[string]struct {
		text string
		set  []string
		want string
	}{
		"unknown key":      {good + "bootstrap_expekt: 3\n", nil, ":2:1: unknown key bootstrap_expekt"},
		"unknown below":    {"store: { bucket: b, buckket: c }\n", nil, ":1:21: unknown key store.buckket"},
		"no bucket":        {"zone: z\n", nil, "store.bucket"},
		"odd path style":   {"store: { bucket: b, path_style: yes }\n", nil, "store.path_style"},
		"role without STS": {good, []string{"store.agent_role=arn:aws:iam::1:role/a"}, "need store.agent_sts: true"},
		"odd agent role":   {good, []string{"store.agent_sts=true", "store.agent_role=agents"}, "ARN of a role"},
		"odd seed":         {good + "seeds: [nowhere]\n", nil, `"nowhere"`},
		"odd listen":       {good, []string{"node_listen=7071"}, "node_listen"},
		"two voters":       {good, []string{"membership.voters=2"}, "1, 3, 5 or 7"},
		"slow raft":        {good, []string{"raft_multiplier=0"}, "raft_multiplier"},
		"many events":      {good, []string{"retention.max_events=100001"}, "retention.max_events"},
		"little memory":    {good, []string{"memory=100Mi"}, "memory"},
		"short raft log":   {good, []string{"raft_snapshot_entries=5"}, "raft_snapshot_entries"},
		"long certificate": {good, []string{"node_certificates=168h"}, "node_certificates"},
		"negative window":  {good, []string{"rejoin_window=-1h"}, "rejoin_window"},
		"no cluster ID":    {good, []string{"cluster_id=production"}, "cluster_id"},
		"many founders":    {good, []string{"bootstrap_expect=9"}, "bootstrap_expect"},
		"odd URL":          {good, []string{"api_advertise=ci.example.com"}, "api_advertise"},
		"no number at all": {good, []string{"bootstrap_expect=three"}, "whole number"},
	} {
		if _, err := Load(coordinatorYAML(t, c.text), c.set); ci.KindOf(err) != ci.Invalid || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A node whose operator said nothing must not make a cluster of its own.
func TestCoordinatorDoesNotGuess(t *testing.T) {
	t.Parallel()
	f := coordinatorDefaults()
	if _, err := f.expect(false); ci.KindOf(err) != ci.Invalid || !strings.Contains(err.Error(), "bootstrap_expect") {
		t.Errorf("got %v", err)
	}
	if n, err := f.expect(true); n != 0 || err != nil {
		t.Errorf("joined: %d, %v", n, err)
	}
	f.SecretFile = filepath.Join(t.TempDir(), "secret")
	store := s3devtest.Start(t)
	f.Store.Endpoint, f.Store.Region, f.Store.Bucket = store.Endpoint, store.Region, store.Bucket
	f.Store.AccessKey, f.Store.SecretKey = store.AccessKey, store.SecretKey
	log := slog.New(slog.DiscardHandler)
	if _, err := clusterSecret(t.Context(), f, "", 3, log); ci.KindOf(err) != ci.Invalid || !strings.Contains(err.Error(), "cluster init") {
		t.Errorf("no secret: %v", err)
	}
	made, err := clusterSecret(t.Context(), f, "", 1, log)
	if err != nil {
		t.Fatal(err)
	}
	if again, err := clusterSecret(t.Context(), f, "", 3, log); err != nil || again.Authority.Cluster() != made.Authority.Cluster() {
		t.Errorf("again: %v", err)
	}
}
