package agentd

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/localfile"
	"github.com/slipway-ci/slipway/cmd/slipway/cluster/daemon"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/dirlock"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/fleet/addressbook"
	"github.com/slipway-ci/slipway/shared/fleet/join"
	"github.com/slipway-ci/slipway/shared/wire"
)

// door is a coordinator that lets everybody in who has the token.
type door struct {
	slipwayv1connect.UnimplementedRejoinServiceHandler
	authority *pki.Authority
	token     pki.JoinToken
	addr      string
	lose      atomic.Int32 // so many answers get lost
	keys      chan string
}

func (d *door) Join(_ context.Context, r *pb.JoinRequest) (*pb.JoinResponse, error) {
	if r.GetToken() != d.token.String() {
		return nil, ci.Errorf(ci.Forbidden, "this token is used up")
	}
	key, err := pki.KeyHash(r.GetCsr())
	if err != nil {
		return nil, err
	}
	d.keys <- key
	if d.lose.Add(-1) >= 0 {
		return nil, ci.Errorf(ci.Unavailable, "the leader changes")
	}
	node := id.New()
	cert, err := d.authority.Sign(r.GetCsr(), pki.RoleAgent, node, 24*time.Hour)
	if err != nil {
		return nil, err
	}
	return &pb.JoinResponse{Kit: join.Message(&join.Kit{
		Cluster: d.authority.Cluster(), NodeID: node, Role: pki.RoleAgent, Bundle: pki.Bundle{Roots: d.authority.CertPEM()},
		NotAfter: time.Now().Add(24 * time.Hour), GossipKey: []byte("0123456789abcdef"), Pool: ci.Pool{Name: "pay", Tenant: "pay"},
		Coordinators: []join.Address{{Address: d.addr}}, Store: join.Store{Bucket: "b"},
	}, cert)}, nil
}

func (*door) Rejoin(context.Context, *pb.RejoinRequest) (*pb.RejoinResponse, error) {
	return nil, ci.Errorf(ci.Forbidden, "the certificate has been expired for too long")
}

func openDoor(t *testing.T) *door {
	t.Helper()
	authority, err := pki.OpenAuthority(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	bundle, err := authority.Issue(pki.RoleCoordinator, "c1", nil, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	src, err := pki.NewSource(bundle)
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	d := &door{authority: authority, token: pki.NewJoinToken(pki.RoleAgent, authority.Pin()), addr: l.Addr().String(), keys: make(chan string, 100)}
	mux := http.NewServeMux()
	mux.Handle(slipwayv1connect.NewJoinServiceHandler(d, connect.WithInterceptors(wire.ServerErrors(slog.New(slog.DiscardHandler)))))
	mux.Handle(slipwayv1connect.NewRejoinServiceHandler(d, connect.WithInterceptors(wire.ServerErrors(slog.New(slog.DiscardHandler)))))
	srv := &http.Server{Handler: mux, ReadHeaderTimeout: time.Minute, ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)}
	tasks := lifecycle.NewTasks(context.Background())
	tasks.Go("door", func(context.Context) { _ = srv.Serve(plainTLS{l, src.ServerConfig(pki.NodeRules()...)}) })
	t.Cleanup(func() { _ = srv.Close(); _ = tasks.Wait() })
	return d
}

// plainTLS hides from http.Server that there is TLS: it would close what speaks a
// protocol that it does not know.
type plainTLS struct {
	net.Listener
	cfg *tls.Config
}

func (l plainTLS) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return struct{ net.Conn }{tls.Server(c, l.cfg)}, nil
}

// joins runs the verb.
func joins(t *testing.T, args ...string) (stdout, stderr string, code int) {
	t.Helper()
	var out, errs bytes.Buffer
	env := cli.New(strings.NewReader(""), &out, &errs)
	cmd := cli.Root(env)
	cmd.AddCommand(JoinCommand(env))
	cmd.SetArgs(append([]string{"join"}, args...))
	code = env.ExitCode(t.Context(), cmd.ExecuteContext(t.Context()))
	return out.String(), errs.String(), code
}

// A host joins by a token; a second time it is refused, unless it shall be another
// agent; a try whose answer was lost goes on with the same key.
func TestAgentJoin(t *testing.T) {
	t.Parallel()
	d, dir := openDoor(t), filepath.Join(t.TempDir(), "agent")
	d.lose.Store(1)
	args := []string{d.addr, "--token", d.token.String(), "--data", dir, "--name", "b1", "--zone", "z1", "--queue", "linux", "--tag", "ssd=yes"}
	out, errs, code := joins(t, args...)
	if code != 0 || !strings.Contains(out, "in the pool pay") || !strings.Contains(out, "next:  slipway agent run --config "+filepath.Join(dir, agentFile)) {
		t.Fatalf("join: %d\n%s%s", code, out, errs)
	}
	if first, second := <-d.keys, <-d.keys; first != second {
		t.Error("the second try has another key")
	}
	for _, name := range []string{agentFile, CredentialsFile} {
		if info, err := os.Stat(filepath.Join(dir, name)); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v, %v", name, info, err)
		}
	}
	if left, err := localfile.Exists(filepath.Join(dir, daemon.JoinKey)); err != nil || left {
		t.Errorf("the key lies about: %v", err)
	}
	s, err := Load("", dir, nil)
	if err != nil || s.Name != "b1" || s.Zone != "z1" || s.Queues[0] != "linux" || s.Tags["ssd"] != "yes" || s.DataDir != dir {
		t.Errorf("configuration %+v, %v", s, err)
	}
	kit, err := loadCredentials(dir)
	if err != nil || kit.Pool.Tenant != "pay" || kit.Coordinators[0].Address != d.addr {
		t.Fatalf("kit %+v, %v", kit, err)
	}
	if saved := addressbook.Open(dir, kit.Cluster).Coordinators(); len(saved) != 1 || saved[0].Node != d.addr {
		t.Errorf("the address of the join is saved as %v", saved)
	}

	// The same once more is done already, also while the agent runs.
	lock, err := dirlock.Take(filepath.Join(dir, "lock"))
	if err != nil {
		t.Fatal(err)
	}
	if out, errs, code = joins(t, args...); code != 0 || !strings.Contains(out, "this host is agent "+kit.NodeID+" of cluster "+kit.Cluster+" already") || len(d.keys) > 0 {
		t.Errorf("joined again: %d %s%s", code, out, errs)
	}
	if err := lock.Release(); err != nil {
		t.Fatal(err)
	}
	if _, errs, _ = joins(t, append(args, "--queue", "mac")...); !strings.Contains(errs, "edit "+filepath.Join(dir, agentFile)) {
		t.Errorf("the error does not name the file to edit: %s", errs)
	}
	// Another configuration, or another cluster, is not.
	other := pki.NewJoinToken(pki.RoleAgent, strings.Repeat("0", 32)).String()
	for _, args := range [][]string{append(args, "--queue", "mac"), {d.addr, "--token", other, "--data", dir}} {
		if _, errs, code = joins(t, args...); code != cli.ExitUsage || !strings.Contains(errs, "it is agent "+kit.NodeID) || !strings.Contains(errs, "--force") {
			t.Errorf("joined otherwise: %d %s", code, errs)
		}
	}
	out, errs, code = joins(t, d.addr, "--token", d.token.String(), "--data", dir, "--force", "-o", "json")
	var got struct{ ID, Pool, Next string }
	if code != 0 || json.Unmarshal([]byte(out), &got) != nil || got.ID == kit.NodeID || got.Pool != "pay" || got.Next == "" {
		t.Errorf("forced: %d %s%s", code, out, errs)
	}
	if s, err := Load("", dir, nil); err != nil || s.Name != "b1" {
		t.Errorf("its configuration went: %+v, %v", s, err)
	}
}

// The coordinator that has started a host can fail while the host boots.
func TestAgentJoinSkipsAnUnavailableCoordinator(t *testing.T) {
	t.Parallel()
	d := openDoor(t)
	failed := httptest.NewServer(http.NotFoundHandler()) // it fails the TLS handshake
	defer failed.Close()
	dir := t.TempDir()
	_, errs, code := joins(t, failed.Listener.Addr().String(), d.addr, "--token", d.token.String(), "--data", dir)
	if code != 0 {
		t.Fatalf("exit code %d: %s", code, errs)
	}
	saved := addressbook.Open(dir, d.authority.Cluster()).Coordinators()
	if len(saved) != 1 || saved[0].Node != d.addr {
		t.Errorf("the saved addresses are %v, want %s", saved, d.addr)
	}
}

// A host whose certificate has expired becomes a new agent if the cluster refuses to let it rejoin.
func TestAgentJoinAfterTheEnd(t *testing.T) {
	t.Parallel()
	d, dir := openDoor(t), t.TempDir()
	args := []string{d.addr, "--token", d.token.String(), "--data", dir, "--queue", "linux"}
	if _, errs, code := joins(t, args...); code != 0 {
		t.Fatalf("join: %d %s", code, errs)
	}
	if err := os.WriteFile(filepath.Join(dir, agentFile), []byte("queues: [linux]\nslots: 3\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	kit, err := loadCredentials(dir)
	if err != nil {
		t.Fatal(err)
	}
	bundle, err := d.authority.Issue(pki.RoleAgent, kit.NodeID, nil, time.Nanosecond) // certificates count whole seconds
	if err != nil {
		t.Fatal(err)
	}
	old := kit.NodeID
	kit.Bundle = bundle
	if err := kit.Save(filepath.Join(dir, CredentialsFile)); err != nil {
		t.Fatal(err)
	}
	if out, errs, code := joins(t, args...); code != 0 || strings.Contains(out, "already") {
		t.Fatalf("join: %d %s%s", code, out, errs)
	}
	if kit, err = loadCredentials(dir); err != nil || kit.NodeID == old {
		t.Errorf("kit %+v, %v", kit, err)
	}
	if s, err := Load("", dir, nil); err != nil || s.Slots != 3 {
		t.Errorf("its configuration went: %+v, %v", s, err)
	}
}

// Each refusal says what is wrong, and leaves no agent behind.
func TestAgentJoinRefused(t *testing.T) {
	t.Parallel()
	d, other := openDoor(t), openDoor(t)
	used := pki.NewJoinToken(pki.RoleAgent, d.authority.Pin()).String()
	for name, c := range map[string]struct {
		args []string
		code int
		want string
	}{
		"no address":      {[]string{"host", "--token", d.token.String()}, cli.ExitUsage, "HOST:PORT"},
		"no token":        {[]string{d.addr}, cli.ExitUsage, "not a join token"},
		"used":            {[]string{d.addr, "--token", used}, cli.ExitAuth, "used up"},
		"another cluster": {[]string{d.addr, "--token", other.token.String()}, cli.ExitAuth, "of another cluster than the token"},
		"a coordinator's": {[]string{d.addr, "--token", pki.NewJoinToken(pki.RoleCoordinator, d.authority.Pin()).String()}, cli.ExitUsage, "for a coordinator"},
	} {
		dir := t.TempDir()
		_, errs, code := joins(t, append(c.args, "--data", dir)...)
		if code != c.code || !strings.Contains(errs, c.want) {
			t.Errorf("%s: %d %s", name, code, errs)
		}
		if _, err := loadCredentials(dir); err == nil || !strings.Contains(err.Error(), "slipway agent join") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A host whose join was cut short asks with the same key again: the cluster has let that
// one in, and its token is used up.
func TestJoinGoesOnWithItsKey(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	first, err := daemon.JoinRequest(dir)
	if err != nil {
		t.Fatal(err)
	}
	again, err := daemon.JoinRequest(dir)
	if err != nil {
		t.Fatal(err)
	}
	a, aerr := pki.KeyHash(first.CSR())
	b, berr := pki.KeyHash(again.CSR())
	if a != b || aerr != nil || berr != nil {
		t.Errorf("keys %s and %s (%v, %v)", a, b, aerr, berr)
	}
}

func TestJoinUsesDataDirectoryOfEnvironment(t *testing.T) {
	d := openDoor(t)
	dir := t.TempDir()
	t.Setenv("SLIPWAY_DATA_DIR", dir)
	if agentData() != dir {
		t.Fatalf("the join would write to %s", agentData())
	}
	out, errs, _ := joins(t, d.addr, "--token", d.token.String())
	if _, err := loadCredentials(dir); err != nil {
		t.Errorf("%v\n%s%s", err, out, errs)
	}
}
