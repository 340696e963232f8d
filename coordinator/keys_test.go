package coordinator

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

// The leader fails during a gossip key rotation. The next leader resumes it, and the failed member gets the
// new key when it returns.
func TestGossipKeyIsReplaced(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	f := newTestCluster(t, func(c *Config) { c.KeepSecret = func(*pki.Secret) error { return nil } })
	first := f.leader()
	c := first.wired()
	op, err := c.rotator.Begin(state.KeyGossip)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.propose(t.Context(), op); err != nil {
		t.Fatal(err)
	}
	first.kill()
	second := f.leader()
	if k := second.wired().store.View().Keys(); k.Phase == state.KeyRest {
		t.Fatalf("the rotation is over without one of the members: %+v", k)
	}
	if st := second.wired().node.Status(t.Context()); st.GetRotation() == nil || len(st.GetRotation().GetWaitsFor()) == 0 {
		t.Errorf("the status says nothing of it: %v", st)
	}
	first.start()
	first.waitReady()
	eventually(t, "the key is replaced everywhere", func() bool {
		for _, s := range f.members {
			revision, _, other := s.wired().keys.Get()
			if revision != 3 || other != nil || s.wired().store.View().Keys().Phase != state.KeyRest {
				return false
			}
		}
		return true
	})
	_, key, _ := second.wired().keys.Get()
	for _, s := range f.members {
		if _, k, _ := s.wired().keys.Get(); !bytes.Equal(k, key) || bytes.Equal(k, s.cfg.GossipKey) {
			t.Errorf("a member has another key")
		}
	}
	eventually(t, "all hear each other", func() bool {
		for _, s := range f.members {
			if len(s.wired().gossip.Members()) != len(f.members) {
				return false
			}
		}
		return true
	})
}

// After a CA rotation, all three coordinators have a certificate from the new CA and none trusts the old one.
// The cluster stays available throughout.
func TestAuthorityIsReplaced(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	f := newTestCluster(t, func(c *Config) {
		text, err := (&pki.Secret{Authority: c.Authority, GossipKey: c.GossipKey}).Encode()
		if err != nil {
			t.Fatal(err)
		}
		own, err := pki.ParseSecret(text)
		if err != nil {
			t.Fatal(err)
		}
		c.Authority, c.SuspectAfter = own.Authority, time.Second
		c.KeepSecret = func(*pki.Secret) error { return nil }
	})
	asked := f.followers()[0].wired()
	op, err := asked.rotator.Begin(state.KeyAuthority)
	if err != nil {
		t.Fatal(err)
	}
	if err := asked.propose(t.Context(), op); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the authority is replaced everywhere", func() bool {
		for _, s := range f.members {
			c := s.wired()
			if c.cfg.Authority.Trusts(f.ca.Pin()) || c.tls.Pin() == f.ca.Pin() || c.store.View().Keys().Phase != state.KeyRest {
				return false
			}
		}
		return true
	})
	for _, s := range f.members {
		s.wired().mux.Expel(func(pki.Identity) error { return errors.New("connect anew") })
	}
	eventually(t, "they talk with new certificates alone", func() bool {
		return asked.propose(t.Context(), &state.Tick{}) == nil
	})
}
