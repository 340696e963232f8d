package agent

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/fleet/addressbook"
	"github.com/slipway-ci/slipway/shared/fleet/join"
)

// The assigned pool is saved to disk and determines which tenants' steps may run.
func TestMembership(t *testing.T) {
	t.Parallel()
	authority, err := pki.OpenAuthority(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	bundle, err := authority.Issue(pki.RoleAgent, "a1", nil, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "kit.json")
	creds := &join.Kit{
		Cluster: authority.Cluster(), NodeID: "a1", Role: pki.RoleAgent, Bundle: bundle, Seeds: []string{"s:1"}, GossipKey: []byte("k"),
		Pool: ci.Pool{Name: "pay", Tenant: "pay"}, Coordinators: []join.Address{{Address: "c:1", Zone: "z"}}, Store: join.Store{SecretKey: "x"},
	}
	if _, err := join.Load(path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("no kit: %v", err)
	}
	m := newMembership(Config{Kit: creds, KeepKit: func(k *join.Kit) error { return k.Save(path) }})
	if err := m.checkTenant("pay"); err != nil {
		t.Error(err)
	}
	if err := m.checkTenant("shop"); ci.KindOf(err) != ci.Forbidden || !strings.Contains(err.Error(), "only the tenant pay") {
		t.Errorf("another tenant: %v", err)
	}
	if err := m.setPool(ci.Pool{Name: "all", Shared: true}); err != nil {
		t.Error(err)
	}
	if err := m.checkTenant("shop"); err != nil {
		t.Error(err)
	}
	back, err := join.Load(path)
	if err != nil || back.Pool.Name != "all" || back.Coordinators[0].Zone != "z" || back.Store.SecretKey != "x" {
		t.Errorf("kept: %+v, %v", back, err)
	}
	a := &agent{member: m, cfg: Config{Coordinators: []string{"d:1"}, Seeds: func() []string { return []string{"t:1"} }}}
	a.addresses = addressbook.Open(t.TempDir(), "cluster")
	if got := a.fallbackAddresses(); len(got) != 2 || got[0] != (join.Address{Address: "d:1"}) || got[1] != (join.Address{Address: "c:1", Zone: "z"}) {
		t.Errorf("coordinators %v", got)
	}
	if got := strings.Join(a.seeds(nil), " "); got != "t:1 s:1" {
		t.Errorf("seeds %s", got)
	}
	if err := os.Chmod(path, 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := join.Load(path); err == nil || !strings.Contains(err.Error(), "chmod 600") {
		t.Errorf("others can read it: %v", err)
	}
	if newMembership(Config{}).checkTenant("shop") != nil {
		t.Error("an agent that nobody put into a pool serves nobody")
	}
}

func TestDue(t *testing.T) {
	t.Parallel()
	began := time.Date(2026, 1, 2, 3, 0, 0, 0, time.UTC)
	end := began.Add(24 * time.Hour)
	for range 50 {
		if d := renewalDelay(began, end, began.Add(2*time.Hour), 0); d < 10*time.Hour || d > 10*time.Hour+72*time.Minute+time.Second {
			t.Fatalf("half of its life is in %s", d)
		}
	}
	if d := renewalDelay(began, end, began.Add(20*time.Hour), 0); d != 0 {
		t.Errorf("an agent that slept waits %s", d)
	}
	if d := renewalDelay(began, end, began, 1); d != time.Second {
		t.Errorf("the first failure waits %s", d)
	}
	if d := renewalDelay(began, end, began, 1000); d > 15*time.Minute {
		t.Errorf("after many failures it waits %s", d)
	}
}

func TestOneIdentityOneProcess(t *testing.T) {
	t.Parallel()
	identity := pki.Identity{Cluster: "c-alone-" + strings.ToLower(t.Name()), NodeID: "a1"}
	release, err := lockIdentity(identity)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := lockIdentity(identity); ci.KindOf(err) != ci.Conflict || !strings.Contains(err.Error(), "another data directory") {
		t.Errorf("a second: %v", err)
	}
	release()
	again, err := lockIdentity(identity)
	if err != nil {
		t.Fatal(err)
	}
	again()
}
