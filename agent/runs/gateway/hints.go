package gateway

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// hintPollTimeout is how long a Hints long poll waits.
const hintPollTimeout = time.Minute

// maxHints limits the size of a response. Each hint can have logpath.MaxReport bytes.
const maxHints = 32

// hints stores the latest reports uploaded by open attempts. Reading does not consume them, so a reconnecting
// agent can resume from its mark or from the beginning without missing any.
type hints struct {
	epoch string

	mu      sync.Mutex
	seq     uint64
	puts    map[ci.AttemptID]map[string]put // by name
	changed chan struct{}                   // closed and replaced by each put
}

// put is the latest upload of one report.
type put struct {
	Hint
	seq uint64
}

func newHints() *hints {
	return &hints{epoch: id.New(), puts: map[ci.AttemptID]map[string]put{}, changed: make(chan struct{})}
}

func (h *hints) open(attempt ci.AttemptID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.puts[attempt] == nil {
		h.puts[attempt] = map[string]put{}
	}
}

func (h *hints) close(attempt ci.AttemptID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.puts, attempt)
}

func (h *hints) put(p Hint) {
	if !slices.Contains(logpath.ReportNames, p.Name) {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.puts[p.Attempt] == nil {
		return
	}
	h.seq++
	h.puts[p.Attempt][p.Name] = put{p, h.seq}
	close(h.changed)
	h.changed = make(chan struct{})
}

// bodies returns the contents of an attempt's reports, by name.
func (h *hints) bodies(attempt ci.AttemptID) map[string][]byte {
	h.mu.Lock()
	defer h.mu.Unlock()
	bodies := map[string][]byte{}
	for name, p := range h.puts[attempt] {
		bodies[name] = p.Body
	}
	return bodies
}

// wait blocks until there are hints after since and returns them. It returns none after hintPollTimeout.
func (h *hints) wait(ctx context.Context, since Mark) (Hints, error) {
	timer := time.NewTimer(hintPollTimeout)
	defer timer.Stop()
	for {
		found, changed := h.after(since)
		if len(found.New) > 0 {
			return found, nil
		}
		select {
		case <-changed:
		case <-timer.C:
			return found, nil
		case <-ctx.Done():
			return found, context.Cause(ctx)
		}
	}
}

func (h *hints) after(since Mark) (Hints, <-chan struct{}) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if since.Epoch != h.epoch {
		since.Seq = 0
	}
	var newer []put
	for _, puts := range h.puts {
		for _, p := range puts {
			if p.seq > since.Seq {
				newer = append(newer, p)
			}
		}
	}
	slices.SortFunc(newer, func(a, b put) int { return cmp.Compare(a.seq, b.seq) })
	found := Hints{Mark: Mark{h.epoch, h.seq}}
	if len(newer) > maxHints {
		newer = newer[:maxHints]
		found.Mark.Seq = newer[maxHints-1].seq
	}
	for _, p := range newer {
		found.New = append(found.New, p.Hint)
	}
	return found, h.changed
}
