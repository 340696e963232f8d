package agent

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/agent/fleet/session"
	"github.com/slipway-ci/slipway/shared/cluster/gossip"
	"github.com/slipway-ci/slipway/shared/fleet/join"
)

func TestCoordinatorsByDistance(t *testing.T) {
	t.Parallel()
	members := []gossip.Member{
		{Meta: gossip.Meta{Role: "coordinator", NodeAddr: "a:1", Zone: "z1"}},
		{Meta: gossip.Meta{Role: "coordinator", NodeAddr: "b:1", Zone: "z2"}},
		{Meta: gossip.Meta{Role: "agent", Zone: "z2"}},
		{Meta: gossip.Meta{Role: "coordinator"}},
	}
	want := []session.Coordinator{
		{Addr: "a:1", Distance: session.OtherZone}, {Addr: "b:1", Distance: session.SameZone}, {Addr: "c:1", Distance: session.Listed},
	}
	if diff := cmp.Diff(want, rankCoordinators("z2", members, listed("b:1", "c:1", "c:1", ""))); diff != "" {
		t.Error(diff)
	}
	for _, c := range rankCoordinators("", members, nil) {
		if c.Distance != session.OtherZone {
			t.Errorf("without a zone: %+v", c)
		}
	}
	creds := []join.Address{{Address: "c:1"}, {NodeID: "d", Address: "d:1", Zone: "z2"}, {NodeID: "e", Address: "e:1", Zone: "z1"}}
	want = []session.Coordinator{
		{Addr: "c:1", Distance: session.Listed, Balancer: true}, {Addr: "d:1", Distance: session.Listed}, {Addr: "e:1", Distance: session.SameZone},
	}
	if diff := cmp.Diff(want, rankCoordinators("z1", nil, creds)); diff != "" {
		t.Errorf("gossip tells of nobody: %s", diff)
	}
	if diff := cmp.Diff([]string{"c:1", "e:1", "d:1"}, nearestFirst(want)); diff != "" {
		t.Errorf("the order of calls: %s", diff)
	}
	if got := rankCoordinators("z1", members[1:2], creds[2:]); got[1].Distance != session.Listed {
		t.Errorf("gossip knows others, not this one: %+v", got)
	}
}

func listed(addrs ...string) (all []join.Address) {
	for _, a := range addrs {
		all = append(all, join.Address{Address: a})
	}
	return all
}
