package addressbook

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/shared/cluster/gossip"
)

type members []gossip.Member

func (m members) Members() []gossip.Member { return m }
func (members) Changed() <-chan struct{}   { return nil }

func coordinator(id, host string) gossip.Member {
	return gossip.Member{Addr: host + ":7072", Meta: gossip.Meta{Role: "coordinator", NodeID: id, NodeAddr: host + ":7071"}}
}

// see has a node start, see the members and stop. It returns the node addresses of its next start.
func see(t *testing.T, dir string, alive ...gossip.Member) (addresses []string) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	err := Open(dir, "cluster").Follow(ctx, members(alive), "self", slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range Open(dir, "cluster").Coordinators() {
		addresses = append(addresses, e.Node)
	}
	return addresses
}

func TestBookFollowsTheCoordinators(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	err := Open(dir, "cluster").SaveJoined("ci:7071")
	if err != nil {
		t.Fatal(err)
	}
	agent := gossip.Member{Addr: "x:1", Meta: gossip.Meta{Role: "agent", NodeID: "x"}}
	for _, step := range []struct {
		name  string
		alive members
		want  []string
	}{
		{"first start", members{coordinator("1", "a"), coordinator("2", "b"), coordinator("self", "s"), agent}, []string{"a:7071", "b:7071", "ci:7071"}},
		{"outage", members{agent}, []string{"a:7071", "b:7071", "ci:7071"}},
		{"one moves while the other is down", members{coordinator("2", "c")}, []string{"c:7071", "a:7071", "ci:7071"}},
		{"one is replaced", members{coordinator("2", "c"), coordinator("3", "d")}, []string{"c:7071", "d:7071", "ci:7071"}},
	} {
		got := see(t, dir, step.alive...)
		if !slices.Equal(got, step.want) {
			t.Errorf("%s: %v, want %v", step.name, got, step.want)
		}
	}
	book := Open(dir, "cluster")
	configured := []string{"d:7072", "a:7072"}
	if got := book.Seeds(configured, nil, "self"); !slices.Equal(got, []string{"c:7072", "d:7072", "a:7072", "ci:7072"}) {
		t.Errorf("the seeds of a lone node are %v", got)
	}
	if got := book.Seeds(configured, members{coordinator("2", "c")}, "self"); slices.Contains(got, "ci:7072") {
		t.Errorf("the seeds of a connected node are %v", got)
	}
	if got := Open(dir, "other").Coordinators(); len(got) > 0 {
		t.Errorf("a node of another cluster has %v", got)
	}
}

func TestDamagedBookIsReplaced(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	err := os.WriteFile(filepath.Join(dir, fileName), []byte(`{"cluster":"cluster","coordinators":[{`), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	if got := see(t, dir, coordinator("1", "a")); !slices.Equal(got, []string{"a:7071"}) {
		t.Errorf("got %v", got)
	}
}
