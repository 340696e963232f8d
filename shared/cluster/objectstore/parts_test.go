package objectstore_test

import (
	"context"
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

const part = 8 << 20

// partly is a store that does not take each part.
type partly struct {
	refuse func(try int64) int // the status of the third part's; 0: it is taken
	tries  atomic.Int64        // of the third part
	sent   atomic.Int64        // bytes of parts
}

func (p *partly) open(t *testing.T) *objectstore.S3 {
	t.Helper()
	backend := s3mem.New()
	if err := backend.CreateBucket("b"); err != nil {
		t.Fatal(err)
	}
	store := gofakes3.New(backend).Server()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		number := r.URL.Query().Get("partNumber")
		if number != "" {
			r.Body = &counted{r.Body, &p.sent}
		}
		if number == "3" {
			if status := p.refuse(p.tries.Add(1)); status != 0 {
				_, _ = io.Copy(io.Discard, r.Body) // the store fails after it has read the part
				w.WriteHeader(status)
				return
			}
		}
		store.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	return open(t, objectstore.Config{Endpoint: server.URL, Bucket: "b", AccessKey: "a", SecretKey: "s", PathStyle: true})
}

type counted struct {
	io.ReadCloser
	n *atomic.Int64
}

func (c *counted) Read(p []byte) (int, error) {
	n, err := c.ReadCloser.Read(p)
	c.n.Add(int64(n))
	return n, err
}

func putParts(ctx context.Context, s *objectstore.S3) error {
	const size = 4*part + 1
	_, err := s.Put(ctx, "large", io.LimitReader(zeros{}, size), size, objectstore.PutOptions{})
	return err
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { clear(p); return len(p), nil }

// An outage repeats only the failed part, not the earlier ones.
func TestOnlyThePartIsSentAgain(t *testing.T) {
	t.Parallel()
	const refused = 4
	p := &partly{refuse: func(try int64) int {
		if try <= refused {
			return http.StatusServiceUnavailable
		}
		return 0
	}}
	s := p.open(t)
	if err := putParts(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	if again := p.sent.Load() - 4*part - 1; again != refused*part {
		t.Errorf("%d bytes were sent again, of %d tries that failed", again, refused)
	}
	if o, err := s.Stat(t.Context(), "large"); err != nil || o.Size != 4*part+1 {
		t.Errorf("%+v, %v", o, err)
	}
}

// A permanent error is returned immediately, and retries end with the caller's context.
func TestPartsHaveNoBlindPatience(t *testing.T) {
	t.Parallel()
	for status, want := range map[int]ci.Kind{http.StatusForbidden: ci.Forbidden, http.StatusBadRequest: ci.Invalid} {
		p := &partly{refuse: func(int64) int { return status }}
		if err := putParts(t.Context(), p.open(t)); ci.KindOf(err) != want || p.tries.Load() != 1 {
			t.Errorf("%d: %v after %d tries", status, err, p.tries.Load())
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	p := &partly{refuse: func(try int64) int {
		if try == 2 {
			cancel()
		}
		return http.StatusServiceUnavailable
	}}
	if err := putParts(ctx, p.open(t)); ci.KindOf(err) != ci.Canceled || !strings.Contains(err.Error(), "large") || p.tries.Load() != 2 {
		t.Errorf("canceled: %v after %d tries", err, p.tries.Load())
	}
}
