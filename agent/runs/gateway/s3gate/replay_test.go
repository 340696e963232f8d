package s3gate_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// dyingStore fails in the middle of the first requests, having read that many bytes of their bodies. It returns from
// them before it has stopped reading, as a transport may.
type dyingStore struct {
	reads []int64

	mu     sync.Mutex
	tries  int
	late   sync.WaitGroup
	bodies []string // of complete requests
}

func (s *dyingStore) Do(_ context.Context, req *http.Request) (*http.Response, error) {
	s.mu.Lock()
	try := s.tries
	s.tries++
	s.mu.Unlock()
	body := req.Body
	if body == nil {
		body = http.NoBody
	}
	if try < len(s.reads) {
		if _, err := io.CopyN(io.Discard, body, s.reads[try]); err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
		s.late.Go(func() { _, _ = io.CopyN(io.Discard, body, 100) })
		return nil, ci.Errorf(ci.Unavailable, "the connection was reset")
	}
	all, err := io.ReadAll(body)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	s.bodies = append(s.bodies, string(all))
	s.mu.Unlock()
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: http.NoBody}, nil
}

// A store that fails during a request and recovers receives the complete body.
func TestStoreComesBack(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		size  int
		reads []int64
	}{
		"nothing":       {0, []int64{0, 0}},
		"read at once":  {1000, []int64{500, 0}},
		"memory":        {70 << 10, []int64{40 << 10, 0, 50 << 10}},
		"a file":        {3 << 20, []int64{1 << 20, 2 << 20, 0, 3 << 20}},
		"memory then a": {80 << 10, []int64{60 << 10, 75 << 10}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			store := &dyingStore{reads: tt.reads}
			s := &fixture{bucket: "bucket", retryTimeout: 30 * time.Second, spool: t.TempDir()}
			s.serve(t, store)
			text := strings.Repeat("0123456789abcdef", tt.size/16+1)[:tt.size]
			r := request(t, http.MethodPut, s.at(prefix+"/report.json"), text)
			theStep().sign(r, hashOf(text))
			wantCode(t, "put", r, "")
			store.late.Wait()
			if store.tries != len(tt.reads)+1 || len(store.bodies) != 1 || store.bodies[0] != text {
				t.Errorf("%d tries, %d whole bodies; the last is the client's: %v", store.tries, len(store.bodies), len(store.bodies) == 1 && store.bodies[0] == text)
			}
			if told := s.reportedPuts(); len(told) != 1 {
				t.Errorf("told %q after the answer, want one put", told)
			}
			if left, err := os.ReadDir(s.spool); err != nil || len(left) > 0 {
				t.Errorf("in the spool: %v, %v", left, err)
			}
		})
	}
}

// A retry does not store an invalid body either, and a lasting outage is eventually reported.
func TestStoreStaysUnavailable(t *testing.T) {
	t.Parallel()
	text := strings.Repeat("x", 1<<20)
	store := &dyingStore{reads: []int64{10, 10}}
	s := &fixture{bucket: "bucket", retryTimeout: 30 * time.Second, spool: t.TempDir()}
	s.serve(t, store)
	r := request(t, http.MethodPut, s.at(prefix+"/x"), text)
	theStep().sign(r, hashOf("another text"))
	wantCode(t, "another hash", r, "XAmzContentSHA256Mismatch")
	store.late.Wait()
	if len(store.bodies) > 0 {
		t.Error("a body that does not hold is in the store")
	}
	away := &dyingStore{reads: make([]int64, 1000)}
	s = &fixture{bucket: "bucket", retryTimeout: 50 * time.Millisecond, spool: t.TempDir()}
	s.serve(t, away)
	r = request(t, http.MethodPut, s.at(prefix+"/x"), text)
	theStep().sign(r, hashOf(text))
	wantCode(t, "away", r, "ServiceUnavailable")
	away.late.Wait()
	if away.tries < 2 || away.tries > 10 {
		t.Errorf("%d tries in 50 ms", away.tries)
	}
	if left, err := os.ReadDir(s.spool); err != nil || len(left) > 0 {
		t.Errorf("in the spool: %v, %v", left, err)
	}
}
