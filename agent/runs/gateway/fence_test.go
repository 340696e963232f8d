package gateway

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/stepinit"
)

// fakeEngine tracks containers by ID and records stop and remove requests.
type fakeEngine struct {
	mu   sync.Mutex
	runs map[string]bool
	log  []string
}

func (h *fakeEngine) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h.mu.Lock()
	defer h.mu.Unlock()
	_, path, _ := strings.Cut(r.URL.Path, "/containers/")
	id, verb, _ := strings.Cut(path, "/")
	switch {
	case id == "json":
		found := []map[string]string{}
		for id := range h.runs {
			if strings.Contains(r.URL.Query().Get("filters"), "io.slipway.attempt=a") {
				found = append(found, map[string]string{"Id": id})
			}
		}
		_ = json.NewEncoder(w).Encode(found)
	case verb == "stop":
		h.log = append(h.log, "stop "+id)
		w.WriteHeader(http.StatusNoContent)
	case r.Method == http.MethodDelete:
		h.log = append(h.log, "remove "+id)
		delete(h.runs, id)
		w.WriteHeader(http.StatusNoContent)
	default:
		_, _ = io.WriteString(w, "OK")
	}
}

// requests returns the recorded requests, or "" while any container remains.
func (h *fakeEngine) requests() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.runs) > 0 {
		return ""
	}
	return strings.Join(h.log, ", ")
}

// Containers started through a step's Docker socket are stopped when its lease expires and no earlier, even
// without an agent.
func TestLeaseEndsWhatAStepStarted(t *testing.T) {
	t.Parallel()
	p, h := newFixture(t), &fakeEngine{runs: map[string]bool{"one": true}}
	srv := httptest.NewServer(h)
	t.Cleanup(srv.Close)
	c, _ := p.startGateway(t)
	p.Engine = "tcp://" + strings.TrimPrefix(srv.URL, "http://")
	if _, err := c.Configure(t.Context(), p.setup()); err != nil {
		t.Fatal(err)
	}
	lease := t.TempDir()
	give := func(d time.Duration) time.Duration {
		t.Helper()
		l := stepinit.Lease{Deadline: stepinit.Boottime() + d, Grace: time.Minute}
		if err := stepinit.WriteLease(lease, l); err != nil {
			t.Fatal(err)
		}
		return l.Deadline
	}
	give(2 * time.Second)
	a := p.attempt(t, "a")
	a.Docker = &Docker{Labels: map[string]string{"io.slipway.attempt": "a"}, Lease: lease}
	o, err := c.Open(t.Context(), a)
	if err != nil {
		t.Fatal(err)
	}
	// The agent renews the lease once and then disappears.
	end := give(3 * time.Second)
	eventually(t, "nothing runs", func() bool { return h.requests() != "" })
	if at := stepinit.Boottime(); at < end {
		t.Errorf("ended %s before the lease was over", end-at)
	}
	if got := h.requests(); got != "stop one, remove one" {
		t.Errorf("the engine was asked: %s", got)
	}
	if got := ping(t, filepath.Join(o.Folder, dockerName)); got == "OK" {
		t.Error("the engine answers after the end of the lease")
	}
	// Simulate a returning agent.
	if _, err := c.Open(t.Context(), a); err != nil {
		t.Error(err)
	}
	fd, err := c.Borrow(t.Context(), "a")
	if err = errors.Join(err, syscall.Close(fd)); err != nil {
		t.Error(err)
	}
	if err := c.Close(t.Context(), "a"); err != nil {
		t.Error(err)
	}
}

// The lease watcher exits when its attempt finishes first.
func TestLeaseOfAnAttemptThatIsOver(t *testing.T) {
	t.Parallel()
	done := make(chan struct{})
	close(done)
	for _, l := range []stepinit.Lease{{}, {Deadline: stepinit.Boottime() + time.Hour}} {
		dir := t.TempDir()
		if err := stepinit.WriteLease(dir, l); err != nil {
			t.Fatal(err)
		}
		if _, expired := awaitLeaseExpiry(done, dir); expired {
			t.Errorf("the lease %+v is over", l)
		}
	}
}
