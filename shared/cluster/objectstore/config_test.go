package objectstore

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func TestAcceptEncodingIsNotSigned(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		signature := r.Header.Get("Authorization")
		if !strings.Contains(signature, "host") || strings.Contains(signature, "accept-encoding") || r.Header.Get(acceptEncoding) != "identity" {
			t.Errorf("%s %s has the headers %v", r.Method, r.URL, r.Header)
		}
	}))
	defer server.Close()
	s, err := Open(t.Context(), Config{Endpoint: server.URL, Bucket: "b", AccessKey: "a", SecretKey: "b", PathStyle: true})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	_, putErr := s.Put(t.Context(), "key", strings.NewReader("text"), 4, PutOptions{})
	_, listErr := s.List(t.Context(), "", "")
	forwarded := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/b/key", nil)
	forwarded.Header.Set(acceptEncoding, "identity")
	resp, err := s.Do(t.Context(), forwarded)
	if err != nil {
		t.Fatal(err)
	}
	err = errors.Join(putErr, listErr, resp.Body.Close(), s.Check(t.Context()))
	if err != nil || requests.Load() != 4 {
		t.Errorf("%d requests: %v", requests.Load(), err)
	}
}

func TestRetriesSpanAboutASecond(t *testing.T) {
	t.Parallel()
	s, err := Open(t.Context(), Config{Endpoint: "http://127.0.0.1:1", Bucket: "b", AccessKey: "a", SecretKey: "b"})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	const calls = 1000 // the delays are random
	var total time.Duration
	for range calls {
		for attempt := 1; attempt < maxAttempts; attempt++ {
			delay, err := s.client.Options().Retryer.RetryDelay(attempt, errors.New("internal error"))
			if err != nil {
				t.Fatal(err)
			}
			total += delay
		}
	}
	if mean := total / calls; mean < 600*time.Millisecond || mean > 2*time.Second {
		t.Errorf("the pauses of a call add up to %s", mean)
	}
}
