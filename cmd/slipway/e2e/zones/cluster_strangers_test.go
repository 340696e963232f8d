//go:build e2e

package zones

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/cluster/gossip"
	"github.com/slipway-ci/slipway/shared/cluster/pki"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// TestE2EZonesStrangersStayOut: a host does not get in with a token that is wrong, used,
// expired, revoked or another cluster's.
func TestE2EZonesStrangersStayOut(t *testing.T) {
	w := visit(t)
	h := w.net.add(t, "stranger", "a")
	create := func(ttl float64) *pb.CreateJoinTokenResponse {
		made, err := w.identity.CreateJoinToken(t.Context(), &pb.CreateJoinTokenRequest{TtlSeconds: ttl})
		if err != nil {
			t.Fatal(err)
		}
		return made
	}
	join := func(name, token string) (string, error) {
		return w.on(h, "agent", "join", w.coordinators[0].host.addr+":7071", "--token", token, "--data", filepath.Join(w.home, "stranger-"+name), "--name", name)
	}
	good := create(0)
	parsed, err := pki.ParseJoinToken(good.GetSecret())
	if err != nil {
		t.Fatal(err)
	}
	other, err := pki.CreateSecret(filepath.Join(t.TempDir(), "secret"))
	if err != nil {
		t.Fatal(err)
	}
	revoked := create(0)
	if _, err := w.identity.RevokeJoinToken(t.Context(), &pb.RevokeJoinTokenRequest{JoinToken: revoked.GetJoinToken().GetId()}); err != nil {
		t.Fatal(err)
	}
	expired := create(1)
	until(t, "a token expires", func() bool {
		res, err := w.identity.ListJoinTokens(t.Context(), &pb.ListJoinTokensRequest{})
		if err != nil {
			return false
		}
		for _, k := range res.GetJoinTokens() {
			if k.GetId() == expired.GetJoinToken().GetId() {
				return k.GetExpired()
			}
		}
		return true // it is forgotten
	})
	if text, err := join("good", good.GetSecret()); err != nil {
		t.Fatalf("a good token: %v\n%s", err, text)
	}
	for name, token := range map[string]string{
		"wrong":   pki.NewJoinToken(parsed.Role, parsed.Pin).String(),
		"used":    good.GetSecret(),
		"expired": expired.GetSecret(),
		"revoked": revoked.GetSecret(),
		"ca":      pki.JoinToken{Role: parsed.Role, Pin: other.Authority.Pin(), Secret: parsed.Secret}.String(),
	} {
		text, err := join(name, token)
		if t.Logf("%s: %s", name, strings.TrimSpace(text)); err == nil {
			t.Errorf("a host got in with a token that is %s", name)
		}
	}
}

// TestE2EZonesGossipKeyAlone: who has nothing but the gossip key can say that it is a
// coordinator, even one that exists; nobody believes it, and nothing suffers.
func TestE2EZonesGossipKeyAlone(t *testing.T) {
	w := visit(t)
	secret, err := pki.OpenSecret(w.home + "/secret")
	if err != nil {
		t.Fatal(err)
	}
	leader, _ := w.leads(t)
	for _, who := range []struct{ name, node string }{{"a new coordinator", id.New()}, {"the leader", leader.Node}} {
		fake := impersonate(t, who.node)
		g, err := gossip.Start(gossip.Config{
			NodeName: who.node, Bind: hub + ":0", Key: secret.GossipKey, Cluster: secret.Authority.Cluster(), Log: slog.New(slog.DiscardHandler),
			Meta: gossip.Meta{Role: string(pki.RoleCoordinator), NodeID: who.node, NodeAddr: fake.addr, Zone: "a"},
			Seeds: func() []string {
				return []string{w.coordinators[0].host.addr + ":7072", w.coordinators[1].host.addr + ":7072"}
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		tasks := lifecycle.NewTasks(context.Background())
		tasks.Go("gossip", func(ctx context.Context) { _ = g.Run(ctx) })
		if who.node == leader.Node { // the others must find it again
			until(t, "it is one of them", func() bool { return len(g.Members()) > 6 })
			leader.Kill()
			leader.start(t)
			leader.ready(t, leader)
		} else {
			until(t, "somebody calls who claims to be "+who.name, func() bool { return fake.calls.Load() > 0 })
		}
		w.voting(t)
		l := w.long(t)
		l.passes(t)
		if err := tasks.Stop(); err != nil {
			t.Error(err)
		}
		fake.end()
		t.Logf("%d called who claimed to be %s, %d trusted it", fake.calls.Load(), who.name, fake.trusted.Load())
		if fake.trusted.Load() > 0 {
			t.Errorf("who claims to be %s is believed", who.name)
		}
	}
}

// fake is a node port with a certificate of somebody's own authority.
type fake struct {
	addr           string
	calls, trusted atomic.Int64
	end            func()
}

func impersonate(t testing.TB, node string) *fake {
	t.Helper()
	own, err := pki.CreateSecret(filepath.Join(t.TempDir(), "secret"))
	if err != nil {
		t.Fatal(err)
	}
	bundle, err := own.Authority.Issue(pki.RoleCoordinator, node, nil, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := tls.X509KeyPair(bundle.Pair, bundle.Pair)
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", hub+":0")
	if err != nil {
		t.Fatal(err)
	}
	f, tasks := &fake{addr: ln.Addr().String()}, lifecycle.NewTasks(context.Background())
	f.end = func() { _ = ln.Close(); _ = tasks.Stop() }
	tasks.Go("port", func(context.Context) {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			f.calls.Add(1)
			tasks.Go("call", func(ctx context.Context) {
				defer conn.Close()
				ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
				defer cancel()
				if tls.Server(conn, &tls.Config{Certificates: []tls.Certificate{cert}, MinVersion: tls.VersionTLS13, NextProtos: []string{"h2", "slipway-raft/1"}}).HandshakeContext(ctx) == nil {
					f.trusted.Add(1)
				}
			})
		}
	})
	return f
}
