package logship

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/fleet/hostfault"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// slowAfter is how long a transfer may take before it is reported as waiting. An unreachable store
// can take a minute to produce an error.
const slowAfter = 5 * time.Second

// storeHealth tracks whether the store is making progress, and which transfers are waiting for it and why.
type storeHealth struct {
	mu           sync.Mutex
	waiting      map[*transfer]bool
	last         error
	inFlight     int       // transfers in progress, waiting or not
	lastSuccess  time.Time // or the start of the first transfer after an idle period
	failingSince time.Time // first failure since the last success; zero if none
}

// transfer is one store operation, including its retries.
type transfer struct {
	health   *storeHealth
	what     string // names the object or the attempt
	why      error
	finished bool
	slow     *time.Timer
}

// begin registers a transfer before its first try. The caller must call done after the last.
func (t *storeHealth) begin(what string) *transfer {
	w := &transfer{health: t, what: what}
	t.mu.Lock()
	if t.inFlight++; t.inFlight == 1 && t.failingSince.IsZero() {
		t.lastSuccess = time.Now()
	}
	t.mu.Unlock()
	w.slow = time.AfterFunc(slowAfter, func() { w.markWaiting(fmt.Errorf("cannot %s yet: %s %s", what, hostfault.UploadSlow, slowAfter)) })
	return w
}

// markWaiting records why the transfer is delayed.
func (w *transfer) markWaiting(why error) {
	w.health.mu.Lock()
	defer w.health.mu.Unlock()
	if w.finished {
		return
	}
	if w.health.waiting == nil {
		w.health.waiting = map[*transfer]bool{}
	}
	w.health.waiting[w], w.health.last = true, why
	w.why = why
}

// noteFailure records a failed try.
func (w *transfer) noteFailure(why error) {
	w.slow.Stop() // the error is more specific than the slowness report
	w.health.mu.Lock()
	if w.health.failingSince.IsZero() {
		w.health.failingSince = time.Now()
	}
	w.health.mu.Unlock()
	w.markWaiting(why)
}

// noteSuccess records a valid response from the store.
func (w *transfer) noteSuccess() {
	w.health.mu.Lock()
	defer w.health.mu.Unlock()
	w.health.lastSuccess, w.health.failingSince = time.Now(), time.Time{}
}

func (w *transfer) done() {
	w.slow.Stop()
	w.health.mu.Lock()
	defer w.health.mu.Unlock()
	w.finished = true
	w.health.inFlight--
	delete(w.health.waiting, w)
}

// available reports whether the store is accepting uploads, however slowly. pending says that the
// caller has data to upload.
func (t *storeHealth) available(now time.Time, pending bool, failureTimeout time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case !t.failingSince.IsZero() && now.Sub(t.failingSince) >= failureTimeout:
		return false
	case t.inFlight == 0: // pending data is about to be uploaded
		return pending || now.Sub(t.lastSuccess) < idleTimeout
	default:
		return now.Sub(t.lastSuccess) < stallTimeout
	}
}

// Refused returns how long all requests to the store have been failing, or 0.
func (s *Shipper) Refused() time.Duration {
	s.health.mu.Lock()
	defer s.health.mu.Unlock()
	if s.health.failingSince.IsZero() {
		return 0
	}
	return time.Since(s.health.failingSince)
}

// Trouble returns the latest reason why a transfer is waiting for the store, or nil if none is waiting.
func (s *Shipper) Trouble() error {
	s.health.mu.Lock()
	defer s.health.mu.Unlock()
	if len(s.health.waiting) == 0 {
		return nil
	}
	return s.health.last
}

// TroubleOf is Trouble for the uploads of one attempt.
func (s *Shipper) TroubleOf(attempt logpath.Path) error {
	s.health.mu.Lock()
	defer s.health.mu.Unlock()
	var first *transfer // by name, because each change of the result is written to the cluster's log
	for w := range s.health.waiting {
		own := strings.Contains(w.what+"/", attempt.Key(""))
		earlier := first == nil || w.what < first.what
		if own && earlier {
			first = w
		}
	}
	if first == nil {
		return nil
	}
	return first.why
}
