package daemon

import (
	"io"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
)

const (
	// logWait is how long a line of a server's log may block its caller. It is shorter than Raft's timeouts.
	logWait = 200 * time.Millisecond
	// maxLogBacklog is how many bytes are kept while the log is blocked. Later lines are dropped.
	maxLogBacklog = 1 << 20
)

// logWriter keeps a hung disk or a hung reader of the log from stopping Raft, heartbeats and reports.
type logWriter struct {
	out io.Writer
	// reportDropped is called when the log accepts lines again. It may call Write.
	reportDropped func(lines int)

	mu      sync.Mutex
	writing bool
	backlog []byte
	dropped int
}

// Write returns once p is written, or after logWait. While a write is blocked, it only queues p.
func (w *logWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	blocked := w.writing
	w.writing = true
	if len(w.backlog) < maxLogBacklog {
		w.backlog = append(w.backlog, p...)
	} else {
		w.dropped++
	}
	w.mu.Unlock()
	if blocked {
		return len(p), nil
	}
	done := make(chan struct{})
	lifecycle.Detach(func() {
		defer close(done)
		for data, dropped := w.next(); data != nil; data, dropped = w.next() {
			if dropped > 0 {
				w.reportDropped(dropped)
			}
			_, _ = w.out.Write(data) // a failing log has nowhere to report that
		}
	})
	select {
	case <-done:
	case <-time.After(logWait):
	}
	return len(p), nil
}

// next takes the backlog, and the number of lines that were dropped after it. It returns nil when there is none,
// which ends the writing.
func (w *logWriter) next() (data []byte, dropped int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	data, dropped = w.backlog, w.dropped
	w.backlog, w.dropped = nil, 0
	w.writing = data != nil
	return data, dropped
}
