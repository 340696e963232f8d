package coordinator

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/s3dev/s3devtest"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/fleet/join"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func (f *fleet) propose(op state.Op) {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(f.t.Context(), testTimeout)
	defer cancel()
	if err := f.coordinator().propose(ctx, op); err != nil {
		f.t.Fatal(err)
	}
}

// joinToken creates a join token directly in the state.
func (f *fleet) joinToken(role pki.Role, pool string, uses int) pki.JoinToken {
	f.t.Helper()
	tok := pki.NewJoinToken(role, f.cfg.Authority.Pin())
	f.propose(&state.CreateJoinToken{TTL: time.Hour, Token: ci.JoinToken{
		ID: ci.TokenID(id.New()), Hash: tok.Hash(), Role: ci.NodeRole(role), Uses: uses, Pool: pool,
	}})
	return tok
}

func newRequest(t *testing.T) *pki.Request {
	t.Helper()
	r, err := pki.NewRequest()
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func (f *fleet) join(tok pki.JoinToken, req *pki.Request) (*join.Kit, error) {
	f.t.Helper()
	return join.Join(f.t.Context(), join.Ask{Address: f.currentInfo().NodeAddr, Token: tok, Request: req, Name: "host"})
}

func nodeClient(t *testing.T, src *pki.Source, addr string) slipwayv1connect.AgentServiceClient {
	t.Helper()
	tr := &http.Transport{TLSClientConfig: src.ClientConfig(pki.RoleCoordinator, "", pki.ProtoHTTP), ForceAttemptHTTP2: true}
	t.Cleanup(tr.CloseIdleConnections)
	return slipwayv1connect.NewAgentServiceClient(&http.Client{Transport: tr}, "https://"+addr, connect.WithInterceptors(wire.ClientErrors()))
}

func register(t *testing.T, client slipwayv1connect.AgentServiceClient, cluster string) *pb.RegisterResponse {
	t.Helper()
	res, err := client.Register(t.Context(), wire.RegisterRequest(cluster, &ci.Agent{
		Name: "host", BootID: "b1", Slots: 1, Queues: []string{"default"}, Executors: []string{ci.ExecutorProcess}, Tags: map[string]string{"disk": "tape"},
		Capabilities: ci.BaselineCapabilities(),
	}))
	if err != nil {
		t.Fatal(err)
	}
	return res
}

// A node joins with a token, renews its credentials, and is removed while it is connected.
func TestJoinRenewRemove(t *testing.T) {
	t.Parallel()
	f := newFleet(t, s3devtest.Start(t))
	f.propose(&state.CreateTenant{Tenant: ci.Tenant{ID: "shop"}})
	f.propose(&state.CreatePool{Pool: ci.Pool{Name: "shop-hosts", Tenant: "shop"}})
	tok, req := f.joinToken(pki.RoleAgent, "shop-hosts", 1), newRequest(t)
	kit, err := f.join(tok, req)
	if err != nil {
		t.Fatal(err)
	}
	again, err := f.join(tok, req) // as after a lost response
	if err != nil || again.NodeID != kit.NodeID {
		t.Errorf("asked again: %+v, %v", again, err)
	}
	if kit.Cluster != f.currentInfo().Cluster || kit.Pool != (ci.Pool{Name: "shop-hosts", Tenant: "shop"}) || len(kit.GossipKey) != 32 ||
		len(kit.Coordinators) != 1 || kit.Coordinators[0].Address != f.currentInfo().NodeAddr || len(kit.Seeds) != 1 || kit.Secret != nil ||
		kit.Store.Bucket != f.cfg.Bucket.Bucket || kit.Store.SecretKey != f.cfg.Bucket.SecretKey {
		t.Errorf("kit: %+v", kit)
	}
	if left := time.Until(kit.NotAfter); left < 23*time.Hour || left > 24*time.Hour {
		t.Errorf("the certificate lasts %s", left)
	}
	src, err := pki.NewSource(kit.Bundle)
	if err != nil {
		t.Fatal(err)
	}
	client := nodeClient(t, src, f.currentInfo().NodeAddr)
	reg := register(t, client, kit.Cluster)
	if got := join.PoolFrom(reg.GetPool()); got != kit.Pool {
		t.Errorf("registered in pool %+v", got)
	}
	stream, err := client.Assignments(t.Context(), &pb.AssignmentsRequest{Incarnation: reg.GetIncarnation()})
	if err != nil || !stream.Receive() {
		t.Fatalf("no stream: %v, %v", err, stream.Err())
	}

	fresh := newRequest(t)
	res, err := client.Renew(t.Context(), &pb.RenewRequest{Csr: fresh.CSR()})
	if err != nil {
		t.Fatal(err)
	}
	renewed, err := join.FromMessage(res.GetKit(), fresh)
	if err != nil || renewed.NodeID != kit.NodeID || renewed.Pool != kit.Pool {
		t.Fatalf("renewed: %+v, %v", renewed, err)
	}
	if err := src.Replace(renewed.Bundle); err != nil {
		t.Error(err)
	}

	f.propose(&state.RemoveNode{ID: kit.NodeID, Role: ci.NodeAgent})
	for stream.Receive() {
	}
	if stream.Err() == nil {
		t.Error("the stream of a removed agent ended as if all were well")
	}
	_ = stream.Close()
	for name, call := range map[string]func(slipwayv1connect.AgentServiceClient) error{
		"heartbeat": func(c slipwayv1connect.AgentServiceClient) error {
			_, err := c.Heartbeat(t.Context(), &pb.HeartbeatRequest{Incarnation: reg.GetIncarnation()})
			return err
		},
		"renew": func(c slipwayv1connect.AgentServiceClient) error {
			_, err := c.Renew(t.Context(), &pb.RenewRequest{Csr: fresh.CSR()})
			return err
		},
	} {
		if err := call(nodeClient(t, src, f.currentInfo().NodeAddr)); err == nil {
			t.Errorf("%s: a removed agent got an answer", name)
		}
	}
	if _, err := f.join(tok, req); ci.KindOf(err) != ci.Forbidden || !strings.Contains(err.Error(), "was removed") {
		t.Errorf("joined again: %v", err)
	}
}

func TestJoinRefusals(t *testing.T) {
	t.Parallel()
	f := newFleet(t, s3devtest.Start(t))
	other, err := pki.OpenAuthority(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	once := f.joinToken(pki.RoleAgent, "", 1)
	if _, err := f.join(once, newRequest(t)); err != nil {
		t.Fatal(err)
	}
	revoked := f.joinToken(pki.RoleAgent, "", 1)
	for _, known := range f.coordinator().store.View().JoinTokens() {
		if known.Hash == revoked.Hash() {
			f.propose(&state.RevokeJoinToken{ID: known.ID})
		}
	}
	good := f.joinToken(pki.RoleAgent, "", 9)
	posing := good
	posing.Role = pki.RoleCoordinator
	elsewhere := good
	elsewhere.Pin = other.Pin()
	for name, c := range map[string]struct {
		tok  pki.JoinToken
		kind ci.Kind
		text string
	}{
		"used up":       {once, ci.Forbidden, "used up"},
		"revoked":       {revoked, ci.Forbidden, "not known here"},
		"guessed":       {pki.NewJoinToken(pki.RoleAgent, f.cfg.Authority.Pin()), ci.Forbidden, "not known here"},
		"another role":  {posing, ci.Forbidden, "is for agents, not coordinators"},
		"another CA":    {elsewhere, ci.Unauthenticated, "of another cluster than the token"},
		"other cluster": {pki.NewJoinToken(pki.RoleAgent, other.Pin()), ci.Unauthenticated, "of another cluster"},
	} {
		if _, err := f.join(c.tok, newRequest(t)); ci.KindOf(err) != c.kind || !strings.Contains(err.Error(), c.text) {
			t.Errorf("%s: got %v", name, err)
		}
	}
	// Identical refusals within a minute are audited once.
	for range 3 {
		_, _ = f.join(once, newRequest(t))
	}
	audited := map[string]int{}
	f.coordinator().store.View().AuditDesc(state.AuditKey{}, func(_ state.AuditKey, e *ci.AuditEntry) bool {
		if e.After == "refused" {
			audited[strings.Fields(e.Before)[0]+" "+e.Action]++
		}
		for _, secret := range []string{once.Secret, good.Secret, revoked.Secret} {
			if strings.Contains(e.Before+e.Reason, secret) {
				t.Errorf("the audit holds a secret: %+v", e)
			}
		}
		return true
	})
	// One entry each for the exhausted token, the valid token used for another role, and the address that
	// sent unknown tokens.
	if audited["join node.admit"] != 2 || audited["address node.admit"] != 1 {
		t.Errorf("audited: %v", audited)
	}

	// Neither the gossip key nor the unauthenticated join protocol gives access to other services.
	conn, err := tls.Dial("tcp", f.currentInfo().NodeAddr, pki.Pin(f.cfg.Authority.Pin()))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	tr := &http.Transport{DialTLSContext: func(context.Context, string, string) (net.Conn, error) { return conn, nil }}
	defer tr.CloseIdleConnections()
	_, err = slipwayv1connect.NewAgentServiceClient(&http.Client{Transport: tr}, "https://"+f.currentInfo().NodeAddr).
		Register(t.Context(), &pb.RegisterRequest{Name: "x", BootId: "b", Slots: 1})
	if connect.CodeOf(err) != connect.CodeUnimplemented {
		t.Errorf("the open protocol serves more than joining: %v", err)
	}
}

// A removed coordinator's certificate is refused immediately, on both new and existing connections.
func TestRemovedCoordinator(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	f := newFleet(t, s3devtest.Start(t))
	tok := f.joinToken(pki.RoleCoordinator, "", 1)
	nodeID := id.New()
	kit, err := join.Join(t.Context(), join.Ask{Address: f.currentInfo().NodeAddr, Token: tok, Request: newRequest(t), NodeID: nodeID})
	if err != nil || kit.NodeID != nodeID || kit.Role != pki.RoleCoordinator {
		t.Fatalf("kit %+v, %v", kit, err)
	}
	secret, err := pki.ParseSecret(kit.Secret)
	if err != nil || secret.Authority.Cluster() != f.currentInfo().Cluster {
		t.Fatalf("secret: %v", err)
	}
	src, err := pki.NewSource(kit.Bundle)
	if err != nil {
		t.Fatal(err)
	}
	dial := func(proto string) (*tls.Conn, error) {
		conn, err := tls.Dial("tcp", f.currentInfo().NodeAddr, src.ClientConfig(pki.RoleCoordinator, "", proto))
		if err != nil {
			return nil, err
		}
		_ = conn.SetReadDeadline(time.Now().Add(testTimeout))
		return conn, nil
	}
	var open []*tls.Conn
	for _, proto := range []string{pki.ProtoRaft, pki.ProtoHTTP} {
		conn, err := dial(proto)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = conn.Close() }()
		open = append(open, conn)
	}
	f.propose(&state.RemoveNode{ID: nodeID, Role: ci.NodeCoordinator})
	for i, conn := range open {
		if _, err := io.ReadAll(conn); isTimeout(err) {
			t.Errorf("connection %d stands", i)
		}
	}
	for _, proto := range []string{pki.ProtoRaft, pki.ProtoHTTP} {
		conn, err := dial(proto)
		if err == nil { // the client learns it at its first read
			_, err = conn.Read(make([]byte, 1))
			_ = conn.Close()
		}
		if err == nil || isTimeout(err) {
			t.Errorf("%s: a removed coordinator speaks: %v", proto, err)
		}
	}
}

func isTimeout(err error) bool {
	ne, isNet := errors.AsType[net.Error](err)
	return isNet && ne.Timeout()
}
