package logship

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/internal/fleet/hostfault"
	"github.com/slipway-ci/slipway/shared/logpath"
)

// slowAfter is how long the store may take for an object before people are told
// that it is waited for. A store that is not there at all may take a minute to
// make an error.
const slowAfter = 5 * time.Second

// trouble knows who is being kept waiting by the store, and why.
type trouble struct {
	mu      sync.Mutex
	waiting map[*wait]bool
	last    error
	under   int       // on their way, waiting or not
	taken   time.Time // when the store last took something, or was first asked to
	refused time.Time // its first refusal since
}

// wait is one who may be kept waiting.
type wait struct {
	in   *trouble
	what string // names the object or the attempt
	why  error
	over bool
	slow *time.Timer
}

// begin is called before the first try, and done when no try follows.
func (t *trouble) begin(what string) *wait {
	w := &wait{in: t, what: what}
	t.mu.Lock()
	if t.under++; t.under == 1 && t.refused.IsZero() {
		t.taken = time.Now()
	}
	t.mu.Unlock()
	w.slow = time.AfterFunc(slowAfter, func() { w.meet(fmt.Errorf("cannot %s yet: %s %s", what, hostfault.UploadSlow, slowAfter)) })
	return w
}

// meet notes why the wait goes on.
func (w *wait) meet(why error) {
	w.in.mu.Lock()
	defer w.in.mu.Unlock()
	if w.over {
		return
	}
	if w.in.waiting == nil {
		w.in.waiting = map[*wait]bool{}
	}
	w.in.waiting[w], w.in.last = true, why
	w.why = why
}

// refuse notes a try that failed.
func (w *wait) refuse(why error) {
	w.slow.Stop() // the error says more
	w.in.mu.Lock()
	if w.in.refused.IsZero() {
		w.in.refused = time.Now()
	}
	w.in.mu.Unlock()
	w.meet(why)
}

// took notes that the store has answered as it should.
func (w *wait) took() {
	w.in.mu.Lock()
	defer w.in.mu.Unlock()
	w.in.taken, w.in.refused = time.Now(), time.Time{}
}

func (w *wait) done() {
	w.slow.Stop()
	w.in.mu.Lock()
	defer w.in.mu.Unlock()
	w.over = true
	w.in.under--
	delete(w.in.waiting, w)
}

// alive tells whether the store, however slow, takes what is brought to it.
// Pending says that there is something to bring.
func (t *trouble) alive(now time.Time, pending bool, patience time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case !t.refused.IsZero() && now.Sub(t.refused) >= patience:
		return false
	case t.under == 0: // what is pending is about to be brought
		return pending || now.Sub(t.taken) < idleFor
	default:
		return now.Sub(t.taken) < silentFor
	}
}

// Refused is for how long the store has refused everything; 0 when it does not.
func (s *Shipper) Refused() time.Duration {
	s.trouble.mu.Lock()
	defer s.trouble.mu.Unlock()
	if s.trouble.refused.IsZero() {
		return 0
	}
	return time.Since(s.trouble.refused)
}

// Trouble says why uploads wait for the store right now; nil when none does.
func (s *Shipper) Trouble() error {
	s.trouble.mu.Lock()
	defer s.trouble.mu.Unlock()
	if len(s.trouble.waiting) == 0 {
		return nil
	}
	return s.trouble.last
}

// TroubleOf is Trouble for the uploads of one attempt.
func (s *Shipper) TroubleOf(attempt logpath.Path) error {
	s.trouble.mu.Lock()
	defer s.trouble.mu.Unlock()
	var first *wait // by name, because each change of the result is written to the cluster's log
	for w := range s.trouble.waiting {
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
