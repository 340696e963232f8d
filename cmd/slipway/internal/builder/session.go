package builder

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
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

	"github.com/tonistiigi/fsutil"
	"github.com/tonistiigi/fsutil/types"

	"github.com/slipway-ci/slipway/internal/buildjob"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The gRPC status codes that BuildKit distinguishes.
const (
	codeOK            = 0
	codeUnknown       = 2
	codeNotFound      = 5
	codeUnimplemented = 12

	maxCallMessage = 4 << 20
)

var errNotFound = errors.New("not found")

// session is the gRPC server that BuildKit calls during a build, for files, secrets and logins.
type session struct {
	id      string
	job     *buildjob.Job
	source  *source
	methods map[string]func(*call) error
	conn    net.Conn

	mu      sync.Mutex
	missing map[string]bool // secrets that the Dockerfile asked for and the step does not have
}

func openSession(ctx context.Context, e *engine, job *buildjob.Job, src *source) (*session, error) {
	s := &session{id: strings.ToLower(rand.Text()), job: job, source: src, missing: map[string]bool{}}
	s.methods = map[string]func(*call) error{
		"/grpc.health.v1.Health/Check":                func(c *call) error { return c.send([]byte{1 << 3, 1}) }, // status: SERVING
		"/moby.filesync.v1.FileSync/DiffCopy":         s.sendFiles,
		"/moby.filesync.v1.Auth/Credentials":          s.sendLogin,
		"/moby.buildkit.secrets.v1.Secrets/GetSecret": s.sendSecret,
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
	w.Header().Set("Content-Type", "application/grpc")
	w.WriteHeader(http.StatusOK)
	code, err := codeUnimplemented, errors.New("unknown method")
	if method := s.methods[r.URL.Path]; method != nil {
		switch err = method(&call{w, r}); {
		case err == nil:
			code = codeOK
		case errors.Is(err, errNotFound):
			code = codeNotFound
		default:
			code = codeUnknown
		}
	}
	w.Header().Set(http.TrailerPrefix+"Grpc-Status", strconv.Itoa(code))
	if err != nil {
		w.Header().Set(http.TrailerPrefix+"Grpc-Message", url.PathEscape(err.Error()))
	}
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
		return fmt.Errorf("directory %s: %w", name, errNotFound)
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

func (s *session) sendLogin(c *call) error {
	request, err := c.receive()
	if err != nil {
		return err
	}
	login := loginFor(s.job, decode(request).text(1))
	return c.send(encode(login.Username, login.Password))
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

func (s *session) sendSecret(c *call) error {
	request, err := c.receive()
	if err != nil {
		return err
	}
	name := decode(request).text(1)
	file, ok := s.job.Secrets[name]
	if !ok {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.missing[name] = true
		return fmt.Errorf("secret %s: %w", name, errNotFound)
	}
	value, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	return c.send(encode(string(value)))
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

// call is one gRPC call. It is an fsutil.Stream.
type call struct {
	w http.ResponseWriter
	r *http.Request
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

func (c *call) receive() ([]byte, error) {
	var head [5]byte
	if _, err := io.ReadFull(c.r.Body, head[:]); err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(head[1:])
	if head[0] != 0 || size > maxCallMessage {
		return nil, errors.New("the gRPC message is compressed or too large")
	}
	data := make([]byte, size)
	_, err := io.ReadFull(c.r.Body, data)
	return data, err
}

func (c *call) write(data []byte) error {
	head := binary.BigEndian.AppendUint32(make([]byte, 1, 5+len(data)), uint32(len(data)))
	_, err := c.w.Write(append(head, data...))
	return err
}

func (c *call) send(data []byte) error {
	if err := c.write(data); err != nil {
		return err
	}
	return http.NewResponseController(c.w).Flush()
}

// Context implements fsutil.Stream.
func (c *call) Context() context.Context { return c.r.Context() }

// RecvMsg implements fsutil.Stream.
func (c *call) RecvMsg(m any) error {
	data, err := c.receive()
	if err != nil {
		return err
	}
	return m.(*types.Packet).Unmarshal(data)
}

// SendMsg implements fsutil.Stream. It flushes only at the end of a listing or of a file, which the engine may be waiting for.
func (c *call) SendMsg(m any) error {
	packet := m.(*types.Packet)
	data, err := packet.Marshal()
	switch {
	case err != nil:
		return err
	case packet.Stat != nil || packet.Type == types.PACKET_DATA && len(packet.Data) > 0:
		return c.write(data)
	default:
		return c.send(data)
	}
}
