package dockerproxy

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// call is a request that reached the fake engine.
type call struct {
	method, path, query, body string
}

// fake is an engine that records its requests.
type fake struct {
	t     testing.TB
	mu    sync.Mutex
	calls []call
	// handle answers instead of 201 and {}, when not nil; the body was read before.
	handle http.HandlerFunc
}

func (f *fake) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		f.t.Errorf("body of %s: %v", r.URL, err)
	}
	f.mu.Lock()
	f.calls = append(f.calls, call{r.Method, r.URL.Path, r.URL.RawQuery, string(body)})
	f.mu.Unlock()
	switch {
	case f.handle != nil:
		f.handle(w, r)
	case strings.HasPrefix(r.URL.Path, "/images/") || strings.Contains(r.URL.Path, "/images/"):
		if !strings.Contains(r.URL.Path, "/db/json") {
			http.Error(w, `{"message":"No such image"}`, http.StatusNotFound)
			return
		}
		_, _ = io.WriteString(w, `{"Id":"sha256:1","Config":{"Volumes":{"/var/db":{},"/data/":{}}}}`)
	case strings.HasSuffix(r.URL.Path, "/containers/lender/json"):
		_, _ = io.WriteString(w, `{"Mounts":[{"Type":"volume","Destination":"/v"},{"Type":"bind","Destination":"/data"}]}`)
	default:
		w.WriteHeader(http.StatusCreated)
		_, _ = io.WriteString(w, `{"Id":"1"}`)
	}
}

// last returns the last request, and those before it except for queries.
func (f *fake) last() (call, []call) {
	f.t.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	var all []call
	for _, c := range f.calls {
		if c.method != http.MethodGet {
			all = append(all, c)
		}
	}
	if len(all) == 0 {
		f.t.Fatal("nothing reached the engine")
	}
	f.calls = nil
	return all[len(all)-1], all[:len(all)-1]
}

// serveFake starts a fake engine and returns its address. It always answers pings.
func serveFake(t testing.TB, h http.Handler) string {
	t.Helper()
	return "unix://" + startFake(t, h).Listener.Addr().String()
}

func startFake(t testing.TB, h http.Handler) *httptest.Server {
	t.Helper()
	socket := filepath.Join(shortDir(t), "engine.sock")
	srv := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet || r.URL.Path != "/_ping" {
			h.ServeHTTP(w, r)
		}
	}))
	if err := srv.Listener.Close(); err != nil {
		t.Fatal(err)
	}
	srv.Listener = listen(t, socket)
	srv.Start()
	t.Cleanup(srv.Close)
	return srv
}

func faked(t testing.TB, cfg Config) (*fixture, *fake) {
	t.Helper()
	f := &fake{t: t}
	cfg.Host = serveFake(t, f)
	return open(t, cfg), f
}

// send makes a request as it is written, and returns status and body.
func (b *fixture) send(method, target, body string) (int, string) {
	b.t.Helper()
	req, err := http.NewRequestWithContext(b.t.Context(), method, "http://docker"+target, strings.NewReader(body))
	if err != nil {
		b.t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := b.client().Do(req)
	if err != nil {
		b.t.Fatal(err)
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if err != nil {
		b.t.Fatal(err)
	}
	return resp.StatusCode, string(answer)
}

// canonical is a JSON text with sorted keys and numbers as they were.
func canonical(t testing.TB, text string) string {
	t.Helper()
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	var v any
	if err := d.Decode(&v); err != nil {
		t.Fatalf("%v in %s", err, text)
	}
	out, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return string(out)
}
