//go:build e2e

package e2e

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/Shopify/toxiproxy/v2"
	"github.com/rs/zerolog"

	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/s3dev/s3devtest"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// badStore is an S3 service behind a network that can be made bad, and a front
// that can answer for it.
type badStore struct {
	t      testing.TB
	cfg    objectstore.Config // how to reach the service itself
	net    *toxiproxy.Proxy
	front  *httptest.Server
	answer atomic.Pointer[s3Answer] // nil: what the service says
}

type s3Answer struct {
	status int
	code   string
}

func startBadStore(t testing.TB) *badStore {
	t.Helper()
	b := &badStore{t: t, cfg: s3devtest.Start(t)}
	server := toxiproxy.NewServer(toxiproxy.NewMetricsContainer(nil), zerolog.Nop())
	b.net = toxiproxy.NewProxy(server, "s3", "127.0.0.1:0", strings.TrimPrefix(b.cfg.Endpoint, "http://"))
	b.up()
	t.Cleanup(b.net.Stop)
	behind := &url.URL{Scheme: "http", Host: b.net.Listen}
	pass := &httputil.ReverseProxy{
		// The host stays as it was signed.
		Rewrite:       func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = behind.Scheme, behind.Host },
		FlushInterval: -1,
		// A cut connection must look like one.
		ErrorHandler: func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
	}
	b.front = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if a := b.answer.Load(); a != nil {
			w.Header().Set("Content-Type", "application/xml")
			w.WriteHeader(a.status)
			fmt.Fprintf(w, "<Error><Code>%s</Code><Message>as ordered</Message></Error>", a.code)
			return
		}
		pass.ServeHTTP(w, r)
	}))
	t.Cleanup(b.front.Close)
	return b
}

func (b *badStore) up() {
	b.t.Helper()
	if err := b.net.Start(); err != nil {
		b.t.Fatalf("the network of the store: %v", err)
	}
}

func (b *badStore) toxic(kind string, attributes string) (heal func()) {
	b.t.Helper()
	text := fmt.Sprintf(`{"name": %q, "type": %q, "stream": "downstream", "toxicity": 1.0, "attributes": %s}`, kind, kind, attributes)
	if _, err := b.net.Toxics.AddToxicJson(strings.NewReader(text)); err != nil {
		b.t.Fatalf("toxic %s: %v", kind, err)
	}
	return func() {
		if err := b.net.Toxics.RemoveToxic(context.Background(), kind); err != nil {
			b.t.Fatalf("toxic %s: %v", kind, err)
		}
	}
}

// fleetOn starts a fleet that uses the store.
func (b *badStore) fleetOn(t testing.TB, flags ...string) *fleet {
	t.Helper()
	cfg := b.cfg
	cfg.Endpoint = b.front.URL
	return startFleet(t, onStore(cfg), noDocker(), withFlags(flags...))
}

// TestE2EStoreFaults is the promise that a store which is away, slow, or out of
// its mind costs a step nothing.
//
//test:suite e2e core chaos
//test:once
func TestE2EStoreFaults(t *testing.T) {
	t.Parallel()
	b := startBadStore(t)
	f := b.fleetOn(t)
	store, err := objectstore.Open(t.Context(), b.cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(store.Close)

	up := f.outage(store, storeUp, func() func() { return func() {} })
	f.outage(store, "away", func() func() { b.net.Stop(); return b.up })
	if !testkit.Full() {
		f.outage(store, "nothing comes back", func() func() { return b.toxic("timeout", `{"timeout": 0}`) })
		return
	}
	f.outage(store, "503", func() func() { return b.says(503, "SlowDown") })
	f.outage(store, "wrong clock", func() func() { return b.says(403, "RequestTimeTooSkewed") })
	f.outage(store, "connections are reset", func() func() { return b.toxic("reset_peer", `{"timeout": 0}`) })
	f.outage(store, "nothing comes back", func() func() { return b.toxic("timeout", `{"timeout": 0}`) })
	f.outage(store, storeSlow, func() func() { return b.toxic("latency", `{"latency": 400, "jitter": 100}`) })
	t.Logf("five steps with the store up took %s until the last had passed", up.Round(time.Millisecond))
	drain(t, f, b)
}

func (b *badStore) says(status int, code string) (heal func()) {
	b.answer.Store(&s3Answer{status, code})
	return func() { b.answer.Store(nil) }
}

const (
	storeUp   = "the store is up"
	storeSlow = "slow"
)

const fiveSteps = `
timeout: 3m
steps:
- { id: one, executor: process, run: 'echo one; echo n=1 >> "$SLIPWAY_REPORT_DIR/outputs"', outputs: [n] }
- { id: two, executor: process, run: 'echo two $STEP_ONE_N' }
- { id: live, executor: process, run: 'i=0; while [ $i -lt 200 ]; do i=$((i+1)); echo line $i; done; echo open; while [ ! -e %s ]; do sleep 0.05; done; echo closed' }
- { id: four, executor: process, run: 'echo four' }
- { id: five, executor: process, run: 'echo five' }
- { id: keep, executor: process, run: 'head -c 20000000 /dev/zero > big', artifacts: [{ paths: [big] }] }
`

// outage runs five steps while the store has the fault: they all pass, their
// logs are read live, and what waited, a large artifact too, is whole once the store is
// well again.
func (f *fleet) outage(store *objectstore.S3, name string, fault func() (heal func())) time.Duration {
	t := f.t
	gate := f.path("gate-" + strings.ReplaceAll(name, " ", "-"))
	heal := sync.OnceFunc(fault())
	defer heal()
	begin := time.Now()
	r := f.submit(fmt.Sprintf(fiveSteps, gate))
	f.eventually("the third step's log is followed live: "+name, func() bool {
		return strings.Contains(f.do("logs", r.ID+"/live").stdout, "line 200\nopen\n")
	})
	opened := time.Now()
	if err := os.WriteFile(gate, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	f.eventually("all steps have passed, but the one that passes with its artifact: "+name, func() bool {
		r = f.show(r.ID)
		return !slices.ContainsFunc(r.Steps, func(s stepJSON) bool { return s.State != "passed" && s.ID != "keep" })
	})
	took, after := time.Since(begin), time.Since(opened)
	if name != storeUp && name != storeSlow {
		if r.Final {
			t.Errorf("%s: the run is final although the store has nothing of it", name)
		}
		f.eventually("people are told what is waited for: "+name, func() bool {
			return strings.Contains(f.must("step", "show", r.ID+"/five").stdout, "waiting for S3")
		})
	}
	heal()
	well := time.Now()
	f.whole(store, f.wait(r.ID))
	t.Logf("%-22s all passed in %s, the last %s after the middle one could end; whole %s after the store was well",
		name, took.Round(time.Millisecond), after.Round(time.Millisecond), time.Since(well).Round(time.Millisecond))
	return took
}

// whole checks what a run has in the store.
func (f *fleet) whole(store *objectstore.S3, r *runJSON) {
	f.t.Helper()
	if r.State != "passed" || !r.Final {
		f.t.Fatalf("the run is %+v", r)
	}
	for _, s := range r.Steps {
		if len(s.Attempts) != 1 {
			f.t.Errorf("step %s had %d attempts", s.ID, len(s.Attempts))
		}
		a := s.last(f.t)
		text := f.rawLog(r.ID + "/" + s.ID)
		sum := sha256.Sum256([]byte(text))
		if hex.EncodeToString(sum[:]) != a.Log.SHA256 || a.Log.Truncated {
			f.t.Errorf("the log of %s is not what was written: %d bytes read, manifest %+v", s.ID, len(text), a.Log)
		}
		path, err := logpath.Parse(a.LogPath)
		if err != nil {
			f.t.Fatal(err)
		}
		var status logpath.Status
		obj, err := store.Get(context.Background(), path.Status(), 0, -1)
		if err == nil {
			err = json.NewDecoder(obj).Decode(&status)
			obj.Close()
		}
		if err != nil || status.State != "succeeded" || status.Log.SHA256 != a.Log.SHA256 {
			f.t.Errorf("status.json of %s: %v, %+v", s.ID, err, status)
		}
		for _, kept := range a.Artifacts {
			if o, err := store.Stat(context.Background(), path.Artifact(kept.Path)); err != nil || float64(o.Size) != kept.Size {
				f.t.Errorf("artifact %+v of %s: %+v, %v", kept, s.ID, o, err)
			}
		}
	}
}

// drain measures how fast the bucket gets what waited for it.
func drain(t *testing.T, f *fleet, b *badStore) {
	const lines = 600_000
	heal := b.says(503, "SlowDown")
	defer heal() // twice is once
	r := f.submit(fmt.Sprintf("timeout: 5m\nsteps:\n- { id: much, executor: process, run: 'seq -f \"%%012.0f the quick brown fox jumps over the lazy dog and on and on it goes until it is done\" %d' }\n", lines))
	f.eventually("the step has passed", func() bool {
		r = f.show(r.ID)
		return r.step(t, "much").State == "passed"
	})
	heal()
	begin := time.Now()
	final := f.wait(r.ID)
	took := time.Since(begin)
	log := final.step(t, "much").last(t).Log
	if final.State != "passed" || int(log.Lines) != lines || log.Truncated {
		t.Errorf("the run is %s, its log %+v", final.State, log)
	}
	t.Logf("%.0f MB of log were whole %s after the store was well (the last pause between two tries included): %.0f MB/s",
		log.Bytes/1e6, took.Round(time.Millisecond), log.Bytes/1e6/took.Seconds())
}
