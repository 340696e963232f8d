package builder

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"

	"connectrpc.com/connect"
	"github.com/tonistiigi/fsutil"
	"github.com/tonistiigi/fsutil/types"
	"google.golang.org/protobuf/proto"

	"github.com/slipway-ci/slipway/agent/builds/buildkitpb"
	"github.com/slipway-ci/slipway/shared/builds/buildjob"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	checkHealthMethod = "/grpc.health.v1.Health/Check"
	sendFilesMethod   = "/moby.filesync.v1.FileSync/DiffCopy"
	loginMethod       = "/moby.filesync.v1.Auth/Credentials"
	secretMethod      = "/moby.buildkit.secrets.v1.Secrets/GetSecret"
)

// callOptions turn off compression, because the engine is on the same host.
var callOptions = connect.WithHandlerOptions(connect.WithReadMaxBytes(4<<20), connect.WithCompression("gzip", nil, nil))

var errNotFound = errors.New("not found")

// session is the gRPC server that BuildKit calls during a build, for files, secrets and logins.
type session struct {
	id      string
	job     *buildjob.Job
	source  *source
	methods map[string]http.Handler
	conn    net.Conn

	mu      sync.Mutex
	missing map[string]bool // secrets that the Dockerfile asked for and the step does not have
}

func openSession(ctx context.Context, e *engine, job *buildjob.Job, src *source) (*session, error) {
	s := &session{id: strings.ToLower(rand.Text()), job: job, source: src, missing: map[string]bool{}}
	s.methods = map[string]http.Handler{
		checkHealthMethod: connect.NewUnaryHandlerSimple(checkHealthMethod, checkHealth, callOptions),
		sendFilesMethod:   http.HandlerFunc(s.serveFiles),
		loginMethod:       connect.NewUnaryHandlerSimple(loginMethod, s.login, callOptions),
		secretMethod:      connect.NewUnaryHandlerSimple(secretMethod, s.secret, callOptions),
	}
	// BuildKit keeps the last context of each key, and asks only for files whose size or time differs.
	key := sha256.Sum256(fmt.Appendf(nil, "%q", []string{string(job.Tenant), string(job.Trust), job.Workspace, job.Build.Context}))
	var err error
	s.conn, err = e.hijack(ctx, "/session", http.Header{
		"X-Docker-Expose-Session-Uuid":        {s.id},
		"X-Docker-Expose-Session-Name":        {"slipway"},
		"X-Docker-Expose-Session-Sharedkey":   {hex.EncodeToString(key[:])},
		"X-Docker-Expose-Session-Grpc-Method": slices.Sorted(maps.Keys(s.methods)),
	})
	if err != nil {
		return nil, fmt.Errorf("cannot open a BuildKit session: %w", err)
	}
	server := &http.Server{Handler: s, Protocols: new(http.Protocols), ErrorLog: log.New(io.Discard, "", 0)}
	server.Protocols.SetUnencryptedHTTP2(true)
	// Serve returns at its second Accept, and the connection is served until close.
	_ = server.Serve(&singleListener{conn: s.conn})
	return s, nil
}

func (s *session) close() { _ = s.conn.Close() }

// singleListener accepts one existing connection.
type singleListener struct {
	conn     net.Conn
	accepted bool
}

// Accept implements net.Listener.
func (l *singleListener) Accept() (net.Conn, error) {
	if l.accepted {
		return nil, net.ErrClosed
	}
	l.accepted = true
	return l.conn, nil
}

// Addr implements net.Listener.
func (l *singleListener) Addr() net.Addr { return l.conn.LocalAddr() }

func (l *singleListener) Close() error { return nil }

func (s *session) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	method := s.methods[r.URL.Path]
	if method == nil { // BuildKit falls back to older methods on this code
		_ = connect.NewErrorWriter().Write(w, r, connect.NewError(connect.CodeUnimplemented, errors.New("unknown method")))
		return
	}
	method.ServeHTTP(w, r)
}

func checkHealth(context.Context, *buildkitpb.HealthCheckRequest) (*buildkitpb.HealthCheckResponse, error) {
	return &buildkitpb.HealthCheckResponse{Status: 1}, nil // SERVING
}

func (s *session) serveFiles(w http.ResponseWriter, r *http.Request) {
	c := &call{ResponseWriter: w, r: r}
	serve := func(_ context.Context, stream *connect.BidiStream[types.Packet, types.Packet]) error {
		c.conn = stream.Conn()
		return s.sendFiles(c)
	}
	connect.NewBidiStreamHandler(sendFilesMethod, serve, callOptions, connect.WithCodec(packetCodec{})).ServeHTTP(c, r)
}

func (s *session) sendFiles(c *call) error {
	var dir fsutil.FS
	name := c.r.Header.Get("Dir-Name")
	switch name {
	case "context":
		dir = s.source.context
	case "dockerfile":
		dir = s.source.definition()
	default:
		return connect.NewError(connect.CodeNotFound, fmt.Errorf("directory %s: %w", name, errNotFound))
	}
	dir, err := fsutil.NewFilterFS(dir, &fsutil.FilterOpt{
		IncludePatterns: c.metadata("include-patterns"), ExcludePatterns: c.metadata("exclude-patterns"), FollowPaths: c.metadata("followpaths"),
	})
	if err != nil {
		return err
	}
	if name == "context" {
		dir = checkedFS{FS: dir, check: s.source.pointers}
	}
	return fsutil.Send(c.Context(), c, dir, nil)
}

func (s *session) login(_ context.Context, req *buildkitpb.CredentialsRequest) (*buildkitpb.CredentialsResponse, error) {
	login := loginFor(s.job, req.Host)
	return &buildkitpb.CredentialsResponse{Username: login.Username, Secret: login.Password}, nil
}

// loginFor returns the job's login for a registry, which is empty if there is none.
func loginFor(job *buildjob.Job, host string) ci.RegistryLogin {
	if host == "registry-1.docker.io" {
		host = "docker.io"
	}
	if i := slices.IndexFunc(job.Logins, func(l ci.RegistryLogin) bool { return l.Registry == host }); i >= 0 {
		return job.Logins[i]
	}
	return ci.RegistryLogin{Registry: host}
}

func (s *session) secret(_ context.Context, req *buildkitpb.GetSecretRequest) (*buildkitpb.GetSecretResponse, error) {
	data := caSecrets(s.job.CABundle)[req.Id]
	if data != nil {
		return &buildkitpb.GetSecretResponse{Data: data}, nil
	}
	file, ok := s.job.Secrets[req.Id]
	if !ok {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.missing[req.Id] = true
		return nil, connect.NewError(connect.CodeNotFound, fmt.Errorf("secret %s: %w", req.Id, errNotFound))
	}
	value, err := os.ReadFile(file)
	return &buildkitpb.GetSecretResponse{Data: value}, err
}

// missingSecrets returns a note for each secret that the build asked for in vain.
func (s *session) missingSecrets() (notes []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(s.missing)) {
		notes = append(notes, fmt.Sprintf("the Dockerfile mounts the secret %s, which build.secrets does not list", name))
	}
	return notes
}

// call is one file transfer. It is an fsutil.Stream, and Connect's response writer.
type call struct {
	http.ResponseWriter
	r    *http.Request
	conn connect.StreamingHandlerConn
	more bool // another packet follows the current one
}

// metadata returns a list from the call's headers. Newer versions of BuildKit escape lists with non-ASCII characters.
func (c *call) metadata(key string) []string {
	values := slices.Clone(c.r.Header.Values(key))
	if escaped, _ := strconv.ParseBool(c.r.Header.Get(key + "-encoded")); escaped {
		for i, value := range values {
			values[i], _ = url.QueryUnescape(value)
		}
	}
	return values
}

// Context implements fsutil.Stream.
func (c *call) Context() context.Context { return c.r.Context() }

// RecvMsg implements fsutil.Stream.
func (c *call) RecvMsg(m any) error { return c.conn.Receive(m) }

// SendMsg implements fsutil.Stream. fsutil never calls it concurrently.
func (c *call) SendMsg(m any) error {
	packet := m.(*types.Packet)
	c.more = packet.Stat != nil || (packet.Type == types.PACKET_DATA && len(packet.Data) > 0)
	return c.conn.Send(packet)
}

// Flush flushes only at the end of a listing or of a file, which the engine may be waiting for. Connect calls it for each packet.
func (c *call) Flush() {
	if !c.more {
		_ = http.NewResponseController(c.ResponseWriter).Flush() // the next write or read reports the failure
	}
}

// packetCodec uses fsutil's generated code, because the standard codec rejects file names that are not UTF-8.
type packetCodec struct{}

// Name implements connect.Codec.
func (packetCodec) Name() string { return "proto" }

// Marshal implements connect.Codec. Connect also calls it for the status of an error.
func (packetCodec) Marshal(m any) ([]byte, error) {
	if packet, ok := m.(*types.Packet); ok {
		return packet.Marshal()
	}
	return proto.Marshal(m.(proto.Message))
}

// Unmarshal implements connect.Codec.
func (packetCodec) Unmarshal(data []byte, m any) error { return m.(*types.Packet).Unmarshal(data) }
