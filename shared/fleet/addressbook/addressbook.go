// Package addressbook saves where a node has last seen the coordinators, and the address by which
// it joined, so that it finds them again after a restart. An address proves nothing: the
// certificate at the other end does.
package addressbook

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/cluster/gossip"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

const (
	fileName = "coordinators.json"
	// maxEntries bounds the book, because any node can announce coordinators.
	maxEntries = 32
	// pause is the least time between two looks at the members, which change often in a large fleet.
	pause = time.Second
	// saveRetry is the pause after a failed write.
	saveRetry = 30 * time.Second
)

// Entry is a coordinator's addresses, each as HOST:PORT.
type Entry struct {
	NodeID string `json:"node"`
	Node   string `json:"node_address"`
	Gossip string `json:"gossip_address"`
	Zone   string `json:"zone,omitempty"`
}

// contents is the file's format.
type contents struct {
	Cluster      string  `json:"cluster"`
	Joined       string  `json:"joined,omitempty"`
	Coordinators []Entry `json:"coordinators"` // most recently seen first
}

// Book is the address book in a node's data directory. It is safe for concurrent use.
type Book struct {
	path string

	mu    sync.Mutex // never held during a write
	known contents
}

// Open reads the book in dir. A missing or unreadable file, or another cluster's, is an empty book.
func Open(dir, cluster string) *Book {
	b := &Book{path: filepath.Join(dir, fileName)}
	data, err := os.ReadFile(b.path)
	if err == nil {
		err = json.Unmarshal(data, &b.known)
	}
	if err != nil || b.known.Cluster != cluster {
		b.known = contents{Cluster: cluster}
	}
	return b
}

// SaveJoined records the node address by which this node has joined. Follow must not be running.
func (b *Book) SaveJoined(address string) error {
	b.mu.Lock()
	b.known.Joined = address
	b.mu.Unlock()
	return b.save()
}

// Coordinators returns the known coordinators, and last the address of the join.
func (b *Book) Coordinators() []Entry {
	known := b.snapshot()
	all := slices.Clone(known.Coordinators)
	listed := slices.ContainsFunc(all, func(e Entry) bool { return e.Node == known.Joined })
	if known.Joined != "" && !listed {
		all = append(all, Entry{Node: known.Joined})
	}
	return all
}

// Seeds returns the gossip addresses to join through: the book's, and then those of configured. While
// members has no coordinator but self, it adds the host of the join with each known gossip port.
func (b *Book) Seeds(configured []string, members []gossip.Member, self string) []string {
	known := b.snapshot()
	var all []string
	add := func(address string) {
		if !slices.Contains(all, address) {
			all = append(all, address)
		}
	}
	for _, e := range known.Coordinators {
		add(e.Gossip)
	}
	for _, address := range configured {
		add(address)
	}
	host, _, err := net.SplitHostPort(known.Joined)
	if err != nil || len(coordinators(members, self)) > 0 {
		return all
	}
	for _, address := range slices.Clone(all) {
		_, port, err := net.SplitHostPort(address)
		if err == nil {
			add(net.JoinHostPort(host, port))
		}
	}
	return all
}

// Members is the part of gossip that Follow uses.
type Members interface {
	Members() []gossip.Member
	Changed() <-chan struct{}
}

// Follow saves the coordinators that gossip announces until ctx ends. self is the ID of a
// coordinator that calls it, and empty for an agent.
func (b *Book) Follow(ctx context.Context, g Members, self string, log *slog.Logger) error {
	unsaved := false
	for {
		changed := g.Changed()
		if b.learn(coordinators(g.Members(), self)) {
			unsaved = true
		}
		var again <-chan time.Time
		if unsaved {
			err := b.save()
			unsaved = err != nil
			if unsaved {
				log.Warn("after a restart, this node may not find coordinators that have moved", "error", err)
				again = time.After(saveRetry)
			}
		}
		if ctx.Err() != nil {
			return nil
		}
		retry.Pause(ctx, pause)
		select {
		case <-changed:
		case <-again:
		case <-ctx.Done(): // one more round saves the latest change
		}
	}
}

func coordinators(members []gossip.Member, self string) []Entry {
	var all []Entry
	for _, m := range members {
		if m.Meta.Role == string(pki.RoleCoordinator) && m.Meta.NodeAddr != "" && m.Meta.NodeID != self {
			all = append(all, Entry{NodeID: m.Meta.NodeID, Node: m.Meta.NodeAddr, Gossip: m.Addr, Zone: m.Meta.Zone})
		}
	}
	slices.SortFunc(all, func(a, b Entry) int { return cmp.Or(cmp.Compare(a.NodeID, b.NodeID), cmp.Compare(a.Gossip, b.Gossip)) })
	return all
}

// learn reports whether the book has changed. A coordinator that is absent stays until another
// takes its place, so that an outage erases nothing.
func (b *Book) learn(alive []Entry) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	before := b.known.Coordinators
	all := slices.Clone(alive)
	for _, old := range before {
		replaced := slices.ContainsFunc(alive, func(e Entry) bool { return e.NodeID == old.NodeID || e.Node == old.Node })
		if !replaced && len(all) < len(before) {
			all = append(all, old)
		}
	}
	b.known.Coordinators = all[:min(len(all), maxEntries)]
	return !slices.Equal(before, b.known.Coordinators)
}

func (b *Book) snapshot() contents {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.known
}

func (b *Book) save() error {
	data, _ := json.MarshalIndent(b.snapshot(), "", "  ") // strings always encode
	err := atomicfile.Write(b.path, append(data, '\n'), 0o600)
	if err != nil {
		return fmt.Errorf("cannot save the coordinators' addresses: %w", err)
	}
	return nil
}
