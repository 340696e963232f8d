package session

import (
	"crypto/tls"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

func TestTooOldCoordinatorIsRefusedUntilItsUpgrade(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	c := b.coordinator()
	c.set(func() { c.tooOld = true })
	me := b.identity(pki.RoleAgent, "agent1")
	s := New(Config{TLS: func() *tls.Config { return me.ClientConfig(pki.RoleCoordinator, "", pki.ProtoHTTP) }})

	err := s.runConnection(t.Context(), c.addr)
	if ci.KindOf(err) != ci.Unsupported || !strings.Contains(err.Error(), ci.UpgradeRemedy) || s.fatalError(err) != nil {
		t.Errorf("got %v, want the remedy in an error that is not fatal", err)
	}
	if len(c.registers) > 0 {
		t.Error("the agent has registered")
	}

	conn := s.newConnection(c.addr)
	defer conn.close()
	err = s.watchRelease(t.Context(), conn)
	if ci.KindOf(err) != ci.Unsupported {
		t.Errorf("a resumed session got %v", err)
	}

	c.set(func() { c.tooOld = false })
	err = s.checkRelease(t.Context(), conn)
	if err != nil {
		t.Errorf("after the upgrade: %v", err)
	}
}
