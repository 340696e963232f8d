package consensus

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	rosterFile = "roster.json"
	// maxDropped bounds the former members in a roster. Those with the oldest IDs are forgotten first.
	maxDropped = 32
)

// roster remembers each member until it is removed permanently. Raft has no zones, and forgets a
// member that the leader drops for its silence. Members exchange their rosters in Hello. They are not
// in the state, whose format cannot be raised while a member is unreachable.
type roster struct {
	path        string
	saved       map[string]knownMember // only Survey uses it
	unreachable atomic.Int64           // at the latest survey

	mu    sync.Mutex
	known map[string]knownMember // by node ID
}

type knownMember struct {
	Zone    string `json:"zone,omitempty"`
	Address string `json:"address"`
}

// openRoster treats an unreadable file as empty: the other members supply its contents again.
func openRoster(dir string) *roster {
	r := &roster{path: filepath.Join(dir, rosterFile), known: map[string]knownMember{}}
	data, err := os.ReadFile(r.path)
	if err == nil {
		err = json.Unmarshal(data, &r.saved)
	}
	if err == nil {
		maps.Copy(r.known, r.saved)
	}
	return r
}

// learn adds the current members, given with their addresses, and what their answers say.
func (r *roster) learn(members map[string]string, answers map[string]*pb.HelloResponse, removed func(id string) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, h := range answers {
		for _, m := range h.GetRoster() {
			own := r.known[m.GetNode()]
			r.known[m.GetNode()] = knownMember{Zone: cmp.Or(own.Zone, m.GetZone()), Address: cmp.Or(own.Address, m.GetAddress())}
		}
	}
	for id, address := range members {
		r.known[id] = knownMember{Zone: cmp.Or(answers[id].GetZone(), r.known[id].Zone), Address: address}
	}
	maps.DeleteFunc(r.known, func(id string, _ knownMember) bool { return removed(id) })
	dropped := slices.DeleteFunc(slices.Sorted(maps.Keys(r.known)), func(id string) bool { return members[id] != "" })
	for _, id := range dropped[:max(0, len(dropped)-maxDropped)] {
		delete(r.known, id)
	}
}

func (r *roster) snapshot() map[string]knownMember {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.known)
}

func (r *roster) message() []*pb.KnownMember {
	known := r.snapshot()
	var all []*pb.KnownMember
	for _, id := range slices.Sorted(maps.Keys(known)) {
		all = append(all, &pb.KnownMember{Node: id, Zone: known[id].Zone, Address: known[id].Address})
	}
	return all
}

func (r *roster) save() error {
	known := r.snapshot()
	if maps.Equal(known, r.saved) {
		return nil
	}
	data, _ := json.Marshal(known) // strings always encode
	err := writePrivateFile(r.path, string(data))
	if err == nil {
		r.saved = known
	}
	return err
}

// Survey returns the answers of the other members, and saves what they say of the membership and the clocks.
// One goroutine should call it periodically.
func (n *Node) Survey(ctx context.Context) map[string]*pb.HelloResponse {
	answers, errs := n.askAll(ctx, n.Others(), &pb.HelloRequest{Clocks: n.cfg.Clocks != nil})
	n.roster.unreachable.Store(int64(len(errs)))
	n.roster.learn(n.addresses(), answers, n.isRemoved)
	err := n.roster.save()
	if err != nil {
		n.cfg.Log.Debug("cannot save the list of known members", "err", err)
	}
	return answers
}

// Unreachable returns how many members did not answer the latest Survey.
func (n *Node) Unreachable() int { return int(n.roster.unreachable.Load()) }

// Dropped returns the former members that can rejoin. Without a leader this node's members may be
// outdated, so it returns none.
func (n *Node) Dropped() []*pb.ClusterMember {
	_, hasLeader := n.LeaderID()
	if !hasLeader {
		return nil
	}
	members := n.addresses()
	var dropped []*pb.ClusterMember
	for _, m := range n.roster.message() {
		if members[m.GetNode()] == "" && !n.isRemoved(m.GetNode()) {
			dropped = append(dropped, &pb.ClusterMember{Node: m.GetNode(), Zone: m.GetZone(), Address: m.GetAddress()})
		}
	}
	return dropped
}

// addresses returns the node address of each member.
func (n *Node) addresses() map[string]string {
	members := map[string]string{}
	for _, s := range n.servers() {
		members[string(s.ID)] = unqualified(s.Address)
	}
	return members
}

func (n *Node) isRemoved(id string) bool { return n.cfg.Store.View().Removed(id) != nil }
