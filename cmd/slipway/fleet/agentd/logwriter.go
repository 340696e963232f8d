package agentd

import (
	"io"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
)

const (
	// logWait is how long a line of the agent's own log may block its caller.
	logWait = time.Second
	// maxLogBacklog is how many bytes are kept while the log is blocked. Later lines are dropped.
	maxLogBacklog = 1 << 20
)

// logWriter keeps a log on a hung disk from stopping the agent's heartbeats and reports.
type logWriter struct {
	out io.Writer

	mu      sync.Mutex
	writing bool
	backlog []byte
}

// Write returns once p is written, or after logWait. While a write is blocked, it only queues p.
func (w *logWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	blocked := w.writing
	w.writing = true
	if len(w.backlog) < maxLogBacklog {
		w.backlog = append(w.backlog, p...)
	}
	w.mu.Unlock()
	if blocked {
		return len(p), nil
	}
	done := make(chan struct{})
	lifecycle.Detach(func() {
		defer close(done)
		for data := w.next(); data != nil; data = w.next() {
			_, _ = w.out.Write(data) // a failing log has nowhere to report that
		}
	})
	select {
	case <-done:
	case <-time.After(logWait):
	}
	return len(p), nil
}

// next takes the backlog. It returns nil when there is none, which ends the writing.
func (w *logWriter) next() []byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	data := w.backlog
	w.backlog = nil
	w.writing = data != nil
	return data
}
