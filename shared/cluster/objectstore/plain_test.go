package objectstore_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

// A small object takes one request, and one more for each that the store fails.
func TestSmallPutRequests(t *testing.T) {
	backend := s3mem.New()
	if err := backend.CreateBucket("b"); err != nil {
		t.Fatal(err)
	}
	var requests, stumbles atomic.Int64
	store := gofakes3.New(backend).Server()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut {
			requests.Add(1)
			if stumbles.Add(-1) >= 0 {
				w.WriteHeader(http.StatusServiceUnavailable)
				return
			}
		}
		store.ServeHTTP(w, r)
	}))
	defer server.Close()
	s := open(t, objectstore.Config{Endpoint: server.URL, Bucket: "b", AccessKey: "a", SecretKey: "b", PathStyle: true})
	for _, c := range []struct {
		body           string
		stumble, takes int64
	}{{"", 0, 1}, {"small", 0, 1}, {"again", 1, 2}, {"and again", 2, 3}} {
		requests.Store(0)
		stumbles.Store(c.stumble)
		if _, err := s.Put(t.Context(), "k", strings.NewReader(c.body), int64(len(c.body)), objectstore.PutOptions{}); err != nil {
			t.Fatal(err)
		}
		if n := requests.Load(); n != c.takes {
			t.Errorf("%q took %d requests, want %d", c.body, n, c.takes)
		}
		r, err := s.Get(t.Context(), "k", 0, -1)
		if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(r)
		if err != nil || string(got) != c.body {
			t.Errorf("read %q (%v), want %q", got, err, c.body)
		}
		if err := r.Close(); err != nil {
			t.Error(err)
		}
	}
	requests.Store(0)
	stumbles.Store(1 << 30)
	if _, err := s.Put(t.Context(), "k", strings.NewReader("x"), 1, objectstore.PutOptions{}); ci.KindOf(err) != ci.Unavailable {
		t.Errorf("a store that is away: %v, want unavailable", err)
	}
}
