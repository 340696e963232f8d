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
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/metric"
	"github.com/slipway-ci/slipway/shared/builds/mirrorref"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
)

// fixture has three coordinators, of which the first leads, and an origin that issues tokens as Docker Hub does.
type fixture struct {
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
	limited  string            // anonymous requests for paths with this text get 429
	fault    http.HandlerFunc  // replaces the origin
	log      []string          // USER METHOD PATH
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	f := &fixture{t: t, bucket: objectstoretest.Memory(), objects: map[string]string{}, private: map[string]int{}}
	f.origin = httptest.NewServer(http.HandlerFunc(f.serveOrigin))
	t.Cleanup(f.origin.Close)
	f.settings = state.ImageMirror{Enabled: true, MaxBytes: 1 << 30, Registries: []state.MirroredRegistry{
		{Name: "hub.test", URL: f.origin.URL, Username: "cluster", Password: &ci.Sealed{Data: []byte("secret")}},
	}}
	for range 3 {
		f.addCoordinator()
	}
	return f
}

func (f *fixture) addCoordinator() {
	leader := ""
	if len(f.servers) > 0 {
		leader = f.servers[0].URL
	}
	m := New(Config{
		Bucket: f.bucket, Prefix: "mirror/", Offline: true, Metrics: metric.New(), Log: slog.New(slog.DiscardHandler),
		Admit: func(*http.Request) error { return nil }, Leader: func() string { return leader }, Peers: f.origin.Client().Transport,
		Open: func(_ context.Context, _ ci.TenantID, _ string, s ci.Sealed) ([]byte, error) { return s.Data, nil },
		Settings: func() state.ImageMirror {
			f.mu.Lock()
			defer f.mu.Unlock()
			return f.settings
		},
	})
	m.now = func() time.Time {
		f.mu.Lock()
		defer f.mu.Unlock()
		return time.Now().Add(f.ahead)
	}
	m.tasks.Store(lifecycle.NewTasks(f.t.Context()))
	mux := http.NewServeMux()
	mux.Handle(mirrorref.NodePath, m)
	mux.Handle(PeerPath, m.PeerHandler())
	server := httptest.NewServer(mux)
	f.t.Cleanup(server.Close)
	f.mirrors = append(f.mirrors, m)
	f.servers = append(f.servers, server)
}

func (f *fixture) set(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

func (f *fixture) advance(d time.Duration) { f.set(func() { f.ahead += d }) }

func (f *fixture) failWith(status int) {
	f.set(func() { f.fault = func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) } })
}

func digestOf(data string) string { return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(data))) }

// push stores data below REPOSITORY/KIND, and returns its path by digest.
func (f *fixture) push(dir, data string, tags ...string) string {
	f.set(func() {
		for _, version := range append(tags, digestOf(data)) {
			f.objects[dir+"/"+version] = data
		}
	})
	return dir + "/" + digestOf(data)
}

func (f *fixture) serveOrigin(w http.ResponseWriter, r *http.Request) {
	path := strings.TrimPrefix(r.URL.Path, "/v2/")
	repository, _, _ := strings.Cut(path, "/")
	user, hasToken := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	f.mu.Lock()
	f.log = append(f.log, user+" "+r.Method+" "+path)
	data, exists := f.objects[path]
	refusal := f.private[repository]
	fault := f.fault
	limited := f.limited != "" && strings.Contains(path, f.limited)
	f.mu.Unlock()
	switch {
	case fault != nil:
		fault(w, r)
	case path == "/token":
		serveToken(w, r)
	case !hasToken:
		w.Header().Set("WWW-Authenticate", `Bearer realm="http://`+r.Host+`/token"`)
		w.WriteHeader(http.StatusUnauthorized)
	case limited && user == "anonymous":
		w.WriteHeader(http.StatusTooManyRequests)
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
func (f *fixture) wantRequests(want int, text string) {
	f.t.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	log := strings.Join(f.log, "\n")
	if strings.Count(log, text) != want {
		f.t.Errorf("want %d requests with %q:\n%s", want, text, log)
	}
}

// get returns an error unless the response is complete and successful.
func (f *fixture) get(coordinator int, path string, ranges ...string) (string, http.Header, error) {
	server := f.servers[coordinator]
	req, _ := http.NewRequestWithContext(f.t.Context(), http.MethodGet, server.URL+mirrorref.NodePath+"hub.test/"+path, nil)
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

func (f *fixture) want(coordinator int, path, want string, ranges ...string) http.Header {
	f.t.Helper()
	got, header, err := f.get(coordinator, path, ranges...)
	if err != nil || got != want {
		f.t.Errorf("%s: got %.20q (%d bytes), want %.20q (%d bytes): %v", path, got, len(got), want, len(want), err)
	}
	return header
}

func (f *fixture) wantRefused(paths ...string) {
	f.t.Helper()
	for coordinator := range f.servers {
		for _, path := range paths {
			got, _, err := f.get(coordinator, path)
			if statusOf(err) != http.StatusNotFound {
				f.t.Errorf("%s on coordinator %d: got %.20q, want 404: %v", path, coordinator, got, err)
			}
		}
	}
}

func (f *fixture) status() Status {
	f.t.Helper()
	s, err := f.mirrors[2].Status(f.t.Context())
	if err != nil {
		f.t.Fatal(err)
	}
	return s
}
