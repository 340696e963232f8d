package s3gate_test

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/agent/runs/gateway/s3gate"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/s3dev/s3devtest"
)

func TestMain(m *testing.M) { needs.NoLeaks(m, s3devtest.Leaks()...) }

const (
	prefix = "fleet/cluster/t/acme/r/run/build/1-7"
	access = "ATTEMPTONE"
	secret = "attempt-one-secret/with+odd=characters"
)

// fixture is a gate in front of the embedded server, with one grant.
type fixture struct {
	gate         *s3gate.Gate
	endpoint     string
	bucket       string
	real         *objectstore.S3
	retryTimeout time.Duration // Config.Patience
	spool        string
	spoolLimit   int64 // Config.SpoolLimit

	mu   sync.Mutex
	puts []string
	// contents holds the content of each OnPut call, in order.
	contents []string
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	cfg := s3devtest.Start(t)
	store, err := objectstore.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(store.Close)
	s := &fixture{bucket: cfg.Bucket, real: store}
	s.serve(t, store)
	return s
}

// serve starts a gate with one grant in front of an upstream.
func (s *fixture) serve(t *testing.T, upstream s3gate.Upstream) {
	t.Helper()
	s.gate = s3gate.New(s3gate.Config{
		Upstream: upstream, Patience: s.retryTimeout, Spool: s.spool, SpoolLimit: s.spoolLimit,
		Log: slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelDebug})),
		OnPut: func(attempt, name string, content []byte) {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.puts = append(s.puts, attempt+" "+name)
			s.contents = append(s.contents, fmt.Sprintf("%q %v", content, content != nil))
		},
	})
	err := s.gate.Add(s3gate.Grant{AttemptID: "one", AccessKey: access, SecretKey: secret, Bucket: s.bucket, Prefix: prefix})
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s.endpoint = "http://" + l.Addr().String()
	ctx, cancel := context.WithCancel(context.Background())
	var group errgroup.Group
	gate := s.gate // a later call of serve replaces s.gate
	group.Go(func() error { return gate.Serve(ctx, l) })
	t.Cleanup(func() {
		cancel()
		if err := group.Wait(); err != nil {
			t.Errorf("the gate ended badly: %v", err)
		}
	})
}

func (s *fixture) reportedPuts() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	told := s.puts
	s.puts = nil
	return told
}

// waitForPuts waits for OnPut, which may run after the client has its response.
func (s *fixture) waitForPuts(t *testing.T, want string) {
	t.Helper()
	deadline := time.After(30 * time.Second)
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for {
		if told := s.reportedPuts(); len(told) > 0 {
			if got := strings.Join(told, ","); got != want {
				t.Fatalf("told of %q, want %q", got, want)
			}
			return
		}
		select {
		case <-tick.C:
		case <-deadline:
			t.Fatalf("not told of %q", want)
		}
	}
}

// client is an AWS client with the step's credentials.
func (s *fixture) client(t *testing.T, accessKey, secretKey string) *objectstore.S3 {
	t.Helper()
	c, err := objectstore.Open(t.Context(), objectstore.Config{
		Endpoint: s.endpoint, Bucket: s.bucket, AccessKey: accessKey, SecretKey: secretKey, PathStyle: true,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// prefixedBucket is a bucket that adds a prefix to every key.
type prefixedBucket struct {
	*objectstore.S3
	at string
}

func TestSuiteThroughTheGate(t *testing.T) {
	testkit.Integration(t)
	s := newFixture(t)
	objectstoretest.Run(t, func(t *testing.T) objectstore.Bucket {
		return prefixedBucket{s.client(t, access, secret), prefix + "/" + filepath.Base(t.Name()) + "/"}
	})
}

func closedListener(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	return l
}
