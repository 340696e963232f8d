package gossip

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/hashicorp/memberlist"
)

// clockMessage is a question about a node's wall clock, or the answer.
type clockMessage struct {
	AskedBy string `json:"clock_asked_by,omitempty"` // the name of the member that wants an answer
	Node    string `json:"clock_of,omitempty"`       // the ID of the node that answers
	Time    int64  `json:"unix_ms,omitempty"`
}

// AskClocks asks the members with these node IDs for their time, and returns without waiting. Config.OnClock receives
// the answers. Unlike TLS, this works whatever the clocks show.
func (g *Gossip) AskClocks(nodeIDs []string) {
	for _, m := range g.Members() {
		if slices.Contains(nodeIDs, m.Meta.NodeID) {
			g.send(m, clockMessage{AskedBy: g.name})
		}
	}
}

// receive handles a user message of memberlist, which may deliver one before Start has returned.
func (g *Gossip) receive(data []byte) {
	var message clockMessage
	if !g.started.Load() || json.Unmarshal(data, &message) != nil {
		return
	}
	if message.Node != "" && g.cfg.OnClock != nil {
		g.cfg.OnClock(message.Node, time.UnixMilli(message.Time))
	}
	g.mu.Lock()
	asker, known := g.members[message.AskedBy]
	g.mu.Unlock()
	if known {
		g.send(asker, clockMessage{Node: g.cfg.Meta.NodeID, Time: time.Now().UnixMilli()})
	}
}

func (g *Gossip) send(to Member, message clockMessage) {
	data, _ := json.Marshal(message) // plain data
	err := g.list.SendToAddress(memberlist.Address{Addr: to.Addr, Name: to.Name}, data)
	if err != nil {
		g.cfg.Log.Debug("gossip: cannot send a message", "member", to.Name, "err", err)
	}
}
