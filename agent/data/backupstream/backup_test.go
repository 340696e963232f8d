package backupstream

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"

	"filippo.io/age"

	"github.com/slipway-ci/slipway/shared/service"
)

// store is a transport that keeps parts in memory. It answers the first try of each request with 503.
type store struct {
	mu     sync.Mutex
	parts  map[string][]byte
	failed map[string]bool
	status int // if set, the answer to everything
}

func (s *store) RoundTrip(r *http.Request) (*http.Response, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w, name := httptest.NewRecorder(), strings.TrimPrefix(r.URL.Path, "/")
	data, found := s.parts[name]
	switch {
	case s.status != 0:
		http.Error(w, "<Error><Code>AccessDenied</Code><Resource>"+r.URL.String()+"</Resource></Error>", s.status)
	case s.failed != nil && !s.failed[r.Method+name]:
		s.failed[r.Method+name] = true
		w.WriteHeader(http.StatusServiceUnavailable)
	case r.Method == http.MethodPut:
		s.parts[name], _ = io.ReadAll(r.Body)
	case found:
		w.Header().Set("Content-Length", strconv.Itoa(len(data)))
		_, _ = w.Write(data)
	default:
		w.WriteHeader(http.StatusNotFound)
	}
	return w.Result(), nil
}

// stream returns a stream that gets one link at a time, when it asks for it.
func (s *store) stream(t *testing.T, limit int64) *Stream {
	stream := NewStream(&http.Client{Transport: s})
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() {
		for {
			select {
			case <-t.Context().Done():
				return
			case <-stream.Hungry():
				_, next := stream.Progress()
				stream.Offer(next, []string{"http://store/" + strconv.Itoa(next) + "?signature=secret"}, limit)
			}
		}
	})
	return stream
}

func newKey(t testing.TB) *age.X25519Identity {
	key, err := age.GenerateX25519Identity() //nolint:staticcheck // stored backups and released agents use X25519
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func writing(data []byte, then error) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := w.Write(data)
		return errors.Join(err, then)
	}
}

func TestRoundTripAndDamage(t *testing.T) {
	data := make([]byte, 2*service.BackupPartSize+1000)
	_, _ = rand.Read(data)
	key, s := newKey(t), &store{parts: map[string][]byte{}, failed: map[string]bool{}}
	up := s.stream(t, 1<<30)
	if err := up.Upload(t.Context(), key.Recipient().String(), writing(data, nil)); err != nil {
		t.Fatal(err)
	}
	uploaded, _ := up.Progress()
	if uploaded.Bytes != int64(len(data)) || len(s.parts) != 3 || bytes.Contains(s.parts["0"], data[1000:1032]) {
		t.Fatalf("uploaded %+v in %d parts, or without encryption", uploaded, len(s.parts))
	}
	var got bytes.Buffer
	err := s.stream(t, 0).Download(t.Context(), key.String(), uploaded.Stored, func(r io.Reader) error {
		_, err := got.ReadFrom(r)
		return err
	})
	if err != nil || !bytes.Equal(got.Bytes(), data) {
		t.Fatalf("restored %d of %d bytes: %v", got.Len(), len(data), err)
	}

	type backup struct {
		parts  map[string][]byte
		stored int64
		key    string
	}
	for name, damage := range map[string]func(*backup){
		"a flipped bit":    func(b *backup) { b.parts["2"] = bytes.Clone(b.parts["2"]); b.parts["2"][len(b.parts["2"])-1] ^= 1 },
		"a missing part":   func(b *backup) { delete(b.parts, "1") },
		"a truncated part": func(b *backup) { b.parts["0"] = b.parts["0"][:100] },
		"swapped parts":    func(b *backup) { b.parts["0"], b.parts["1"] = b.parts["1"], b.parts["0"] },
		"a lost end":       func(b *backup) { b.stored = 2 * service.BackupPartSize },
		"another backup":   func(b *backup) { b.key = newKey(t).String() },
	} {
		b := backup{maps.Clone(s.parts), uploaded.Stored, key.String()}
		damage(&b)
		// A reader that stops early and reports success must not hide the damage.
		err := (&store{parts: b.parts}).stream(t, 0).Download(t.Context(), b.key, b.stored, func(io.Reader) error { return nil })
		if err == nil || !strings.HasPrefix(err.Error(), "the backup is damaged") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestFailedUploads(t *testing.T) {
	large := make([]byte, service.BackupPartSize+4<<20)
	_, _ = rand.Read(large)
	for _, c := range []struct {
		want   string
		write  func(io.Writer) error
		limit  int64
		status int
	}{
		{want: "the dump is empty", write: writing(nil, nil), limit: 1 << 30},
		{want: "exited with code 1", write: writing(large, errors.New("exited with code 1")), limit: 1 << 30},
		{want: "does not fit into the tenant's backup quota", write: writing(large, nil), limit: 1 << 20},
		{want: "cannot upload part 0: the store answered 403 AccessDenied", write: writing([]byte("x"), nil), limit: 1 << 30, status: 403},
	} {
		key, s := newKey(t), &store{parts: map[string][]byte{}, status: c.status}
		err := s.stream(t, c.limit).Upload(t.Context(), key.Recipient().String(), c.write)
		if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("got %v, want %q without the link", err, c.want)
		}
		if s.stream(t, 0).Download(t.Context(), key.String(), int64(len(s.parts["0"])), func(io.Reader) error { return nil }) == nil {
			t.Errorf("%s: what was uploaded can be restored", c.want)
		}
	}
}
