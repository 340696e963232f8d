package s3gate_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

// breakingStore truncates its GET responses after the given byte counts, and is then unavailable for one request.
type breakingStore struct {
	real  *objectstore.S3
	after []int64
	event func(n int) // after the nth break

	mu    sync.Mutex
	cuts  int
	away  bool
	asked []string // ranges
}

func (s *breakingStore) Do(ctx context.Context, r *http.Request) (*http.Response, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.away {
		s.away = false
		return nil, ci.Errorf(ci.Unavailable, "connection refused")
	}
	resp, err := s.real.Do(ctx, r)
	if err != nil || r.Method != http.MethodGet {
		return resp, err
	}
	s.asked = append(s.asked, r.Header.Get("Range"))
	if s.cuts < len(s.after) {
		resp.Body = &cutBody{s: s, ReadCloser: resp.Body, left: s.after[s.cuts]}
		s.cuts++
	}
	return resp, nil
}

type cutBody struct {
	io.ReadCloser
	s    *breakingStore
	left int64
}

func (b *cutBody) Read(p []byte) (int, error) {
	if b.left == 0 {
		b.s.mu.Lock()
		b.s.away = true
		n := b.s.cuts
		b.s.mu.Unlock()
		if b.s.event != nil {
			b.s.event(n)
		}
		return 0, errors.New("connection reset by peer")
	}
	n, err := b.ReadCloser.Read(p[:min(int64(len(p)), b.left)])
	b.left -= int64(n)
	return n, err
}

// An interrupted download reaches the client complete, and never mixes two versions of the object.
func TestDownloadsAreResumed(t *testing.T) {
	t.Parallel()
	noise := make([]byte, 300_000)
	for i := range noise {
		noise[i] = byte(rand.Uint32())
	}
	for name, tt := range map[string]struct {
		span    string
		after   []int64
		replace bool
		want    []byte // nil: cut
		asked   string
	}{
		"whole":         {"", []int64{100_000, 0, 50_000}, false, noise, ",bytes=100000-299999,bytes=100000-299999,bytes=150000-299999"},
		"a range":       {"bytes=1000-200999", []int64{100_000}, false, noise[1000:201_000], "bytes=1000-200999,bytes=101000-200999"},
		"the end":       {"bytes=-1000", []int64{999}, false, noise[299_000:], "bytes=-1000,bytes=299999-299999"},
		"all but EOF":   {"", []int64{300_000}, false, noise, ""},
		"other version": {"", []int64{100_000}, true, nil, ",bytes=100000-299999"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newFixture(t)
			store := &breakingStore{real: s.real, after: tt.after}
			s.retryTimeout = 20 * time.Second
			s.serve(t, store)
			put := func(data []byte) {
				if _, err := s.real.Put(t.Context(), prefix+"/big", bytes.NewReader(data), int64(len(data)), objectstore.PutOptions{}); err != nil {
					t.Error(err)
				}
			}
			put(noise)
			if tt.replace {
				store.event = func(int) { put(bytes.Repeat([]byte("b"), len(noise))) }
			}
			var headers []string
			if tt.span != "" {
				headers = []string{"Range", tt.span}
			}
			r := request(t, http.MethodGet, s.at(prefix+"/big"), "", headers...)
			theStep().sign(r, hashOf(""))
			resp, err := http.DefaultClient.Do(r)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			got, err := io.ReadAll(resp.Body)
			if tt.want == nil {
				if err == nil || !bytes.Equal(got, noise[:len(got)]) {
					t.Errorf("%d bytes come, %v; want a download that is cut", len(got), err)
				}
			} else if err != nil || !bytes.Equal(got, tt.want) {
				t.Errorf("%d bytes come of %d, %v", len(got), len(tt.want), err)
			}
			store.mu.Lock()
			defer store.mu.Unlock()
			if asked := strings.Join(store.asked, ","); asked != tt.asked {
				t.Errorf("asked for %q, want %q", asked, tt.asked)
			}
		})
	}
}

// An upload that is too large to buffer is sent once. If the store fails during it, the client gets a retryable error
// that explains why.
func TestLargeUploadIsTheClientsToRepeat(t *testing.T) {
	t.Parallel()
	store := &dyingStore{reads: []int64{2 << 20}}
	s := &fixture{bucket: "bucket", retryTimeout: 30 * time.Second, spool: t.TempDir(), spoolLimit: 1 << 20}
	s.serve(t, store)
	text := strings.Repeat("0123456789abcdef", 3<<20/16)
	put := func() (int, string) {
		r := request(t, http.MethodPut, s.at(prefix+"/big"), text)
		theStep().sign(r, hashOf(text))
		return do(t, r)
	}
	status, answer := put()
	store.late.Wait()
	if status != http.StatusServiceUnavailable || !strings.Contains(answer, "<Code>ServiceUnavailable</Code>") || !strings.Contains(answer, "Only 1 MiB of") {
		t.Errorf("the client gets %d %s", status, answer)
	}
	if told := s.reportedPuts(); len(told) != 0 || len(store.bodies) != 0 {
		t.Errorf("told %q, %d objects in the store", told, len(store.bodies))
	}
	if status, answer := put(); status != http.StatusOK || len(store.bodies) != 1 || store.bodies[0] != text {
		t.Errorf("the second time: %d %s", status, answer)
	}
}
