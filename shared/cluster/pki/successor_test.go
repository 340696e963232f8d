package pki

import (
	"path/filepath"
	"testing"
	"time"
)

// TestSuccessor replaces an authority among nodes that renew at other times, of which
// one has heard of nothing.
func TestSuccessor(t *testing.T) {
	t.Parallel()
	old := authority(t)
	next, err := old.Successor()
	if err != nil {
		t.Fatal(err)
	}
	if next.Cluster() != old.Cluster() || next.Pin() == old.Pin() {
		t.Fatal("the successor speaks for another cluster, or is the same")
	}
	path := filepath.Join(t.TempDir(), "secret")
	a := &Secret{Authority: old.Alone(), GossipKey: NewGossipKey()}
	node := func(id string) *Source { return source(t, a.Authority, RoleCoordinator, id) }
	talk := func(what string, ok bool, x, y *Source) {
		t.Helper()
		_, serverErr, clientErr := handshake(t, x.ServerConfig(NodeRules()...), y.ClientConfig(RoleCoordinator, "", ProtoHTTP))
		if (serverErr == nil && clientErr == nil) != ok {
			t.Errorf("%s: %v, %v", what, serverErr, clientErr)
		}
	}
	away := node("away")
	before := Pin(old.Pin())

	a.Authority.Become(old, next)
	installed := node("installed")
	a.Authority.Become(next, old)
	a.Revision = 2
	if err := a.Save(path); err != nil { // a restart in the middle
		t.Fatal(err)
	}
	if a, err = OpenSecret(path); err != nil || a.Revision != 2 || !a.Authority.Trusts(old.Pin()) || a.Authority.Pin() != next.Pin() {
		t.Fatalf("read revision %d: %v", a.Revision, err)
	}
	uses := node("uses")
	for _, x := range []*Source{away, installed, uses} {
		for _, y := range []*Source{away, installed, uses} {
			talk(x.Identity().NodeID+" and "+y.Identity().NodeID, true, x, y)
		}
	}
	_, _, clientErr := handshake(t, uses.ServerConfig(NodeRules()...), before)
	check(t, "a token of before", clientErr, "")

	a.Authority.Become(next.Alone(), nil)
	over := node("over")
	talk("who renewed in time", true, over, uses)
	talk("who never renewed", false, over, away)
	talk("who never renewed, called", false, away, over)
	_, _, clientErr = handshake(t, over.ServerConfig(NodeRules()...), before)
	check(t, "a token of before, after all", clientErr, "its CA was replaced")
	if b, err := a.Authority.Issue(RoleAgent, "x", nil, time.Hour); err != nil || len(ders(b.Pair)) != 1 {
		t.Errorf("the old authority is still in certificates (%v)", err)
	}
}
