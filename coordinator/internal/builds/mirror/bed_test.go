package mirror

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/internal/builds/mirrorref"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/lifecycle"
	"github.com/slipway-ci/slipway/shared/metric"
	"github.com/slipway-ci/slipway/shared/objectstore/objectstoretest"
)

// bed has three coordinators, of which the first leads, and an origin that issues tokens as Docker Hub does.
type bed struct {
	t       *testing.T
	bucket  *objectstoretest.Fake
	origin  *httptest.Server
	mirrors []*Mirror
	servers []*httptest.Server

	mu       sync.Mutex
	settings state.ImageMirror
	ahead    time.Duration
	objects  map[string]string // by REPOSITORY/KIND/VERSION
	private  map[string]int    // the status for an anonymous client, by repository
	fault    http.HandlerFunc  // replaces the origin
	log      []string          // USER METHOD PATH
}

func newBed(t *testing.T) *bed {
	t.Helper()
	b := &bed{t: t, bucket: objectstoretest.Memory(), objects: map[string]string{}, private: map[string]int{}}
	b.origin = httptest.NewServer(http.HandlerFunc(b.serveOrigin))
	t.Cleanup(b.origin.Close)
	b.settings = state.ImageMirror{Enabled: true, MaxBytes: 1 << 30, Registries: []state.MirroredRegistry{
		{Name: "hub.test", URL: b.origin.URL, Username: "cluster", Password: &ci.Sealed{Data: []byte("secret")}},
	}}
	for range 3 {
		b.addCoordinator()
	}
	return b
}

func (b *bed) addCoordinator() {
	leader := ""
	if len(b.servers) > 0 {
		leader = b.servers[0].URL
	}
	m := New(Config{
		Bucket: b.bucket, Prefix: "mirror/", Offline: true, Metrics: metric.New(), Log: slog.New(slog.DiscardHandler),
		Admit: func(*http.Request) error { return nil }, Leader: func() string { return leader }, Peers: b.origin.Client().Transport,
		Open: func(_ context.Context, _ ci.TenantID, _ string, s ci.Sealed) ([]byte, error) { return s.Data, nil },
		Settings: func() state.ImageMirror {
			b.mu.Lock()
			defer b.mu.Unlock()
			return b.settings
		},
	})
	m.now = func() time.Time {
		b.mu.Lock()
		defer b.mu.Unlock()
		return time.Now().Add(b.ahead)
	}
	m.tasks.Store(lifecycle.NewTasks(b.t.Context()))
	mux := http.NewServeMux()
	mux.Handle(mirrorref.NodePath, m)
	mux.Handle(PeerPath, m.PeerHandler())
	server := httptest.NewServer(mux)
	b.t.Cleanup(server.Close)
	b.mirrors = append(b.mirrors, m)
	b.servers = append(b.servers, server)
}

func (b *bed) set(change func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	change()
}

func (b *bed) advance(d time.Duration) { b.set(func() { b.ahead += d }) }

func (b *bed) failWith(status int) {
	b.set(func() { b.fault = func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) } })
}

func digestOf(data string) string { return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(data))) }

// push stores data below REPOSITORY/KIND, and returns its path by digest.
func (b *bed) push(dir, data string, tags ...string) string {
	b.set(func() {
		for _, version := range append(tags, digestOf(data)) {
			b.objects[dir+"/"+version] = data
		}
	})
	return dir + "/" + digestOf(data)
}

func (b *bed) serveOrigin(w http.ResponseWriter, r *http.Request) {
	path := strings.TrimPrefix(r.URL.Path, "/v2/")
	repository, _, _ := strings.Cut(path, "/")
	user, hasToken := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	b.mu.Lock()
	b.log = append(b.log, user+" "+r.Method+" "+path)
	data, exists := b.objects[path]
	refusal := b.private[repository]
	fault := b.fault
	b.mu.Unlock()
	switch {
	case fault != nil:
		fault(w, r)
	case path == "/token":
		serveToken(w, r)
	case !hasToken:
		w.Header().Set("WWW-Authenticate", `Bearer realm="http://`+r.Host+`/token"`)
		w.WriteHeader(http.StatusUnauthorized)
	case refusal != 0 && user == "anonymous":
		w.WriteHeader(refusal)
	case !exists:
		w.WriteHeader(http.StatusNotFound)
	default:
		if strings.Contains(path, manifests) {
			w.Header().Set("Content-Type", manifestTypes[0])
			w.Header().Set("Docker-Content-Digest", digestOf(data))
		}
		w.Header().Set("Content-Length", strconv.Itoa(len(data)))
		_, _ = io.WriteString(w, data)
	}
}

func serveToken(w http.ResponseWriter, r *http.Request) {
	user, password, ok := r.BasicAuth()
	switch {
	case !ok:
		fmt.Fprint(w, `{"token":"anonymous"}`)
	case password == "secret":
		fmt.Fprintf(w, `{"token":%q}`, user)
	default:
		w.WriteHeader(http.StatusUnauthorized)
	}
}

// wantRequests counts the lines of the origin's log that contain a text.
func (b *bed) wantRequests(want int, text string) {
	b.t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	log := strings.Join(b.log, "\n")
	if strings.Count(log, text) != want {
		b.t.Errorf("want %d requests with %q:\n%s", want, text, log)
	}
}

// get returns an error unless the response is complete and successful.
func (b *bed) get(coordinator int, path string, ranges ...string) (string, http.Header, error) {
	server := b.servers[coordinator]
	req, _ := http.NewRequestWithContext(b.t.Context(), http.MethodGet, server.URL+mirrorref.NodePath+"hub.test/"+path, nil)
	req.Header["Range"] = ranges
	res, err := server.Client().Do(req)
	if err != nil {
		return "", nil, err
	}
	defer res.Body.Close()
	data, err := io.ReadAll(res.Body)
	if res.StatusCode >= http.StatusMultipleChoices {
		err = &responseError{status: res.StatusCode}
	}
	return string(data), res.Header, err
}

func (b *bed) want(coordinator int, path, want string, ranges ...string) http.Header {
	b.t.Helper()
	got, header, err := b.get(coordinator, path, ranges...)
	if err != nil || got != want {
		b.t.Errorf("%s: got %.20q (%d bytes), want %.20q (%d bytes): %v", path, got, len(got), want, len(want), err)
	}
	return header
}

func (b *bed) wantRefused(paths ...string) {
	b.t.Helper()
	for coordinator := range b.servers {
		for _, path := range paths {
			got, _, err := b.get(coordinator, path)
			if statusOf(err) != http.StatusNotFound {
				b.t.Errorf("%s on coordinator %d: got %.20q, want 404: %v", path, coordinator, got, err)
			}
		}
	}
}

func (b *bed) status() Status {
	b.t.Helper()
	s, err := b.mirrors[2].Status(b.t.Context())
	if err != nil {
		b.t.Fatal(err)
	}
	return s
}
