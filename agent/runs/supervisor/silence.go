package supervisor

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
)

// partialLineDelay is how long the init may hold back more of an unfinished line, such as a row of dots.
const partialLineDelay = 10 * time.Second

// silence measures how long a step has printed nothing. It counts only while the agent waits for
// output, so a full log buffer or a stopped agent is not the step's silence.
type silence struct {
	mu        sync.Mutex
	listening bool
	elapsed   time.Duration
}

func (s *silence) reset(listening bool, credit time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.listening = listening
	s.elapsed = -credit
}

// verdict counts one tick, and returns the outcome of a step that has been silent for longer than limit, or nil.
func (s *silence) verdict(tick, limit time.Duration) *Outcome {
	s.mu.Lock()
	defer s.mu.Unlock()
	if limit <= 0 || !s.listening {
		return nil
	}
	if s.elapsed < limit {
		s.elapsed += tick
		return nil
	}
	return &Outcome{State: ci.AttemptTimedOut, Reason: ci.ReasonTimeout, Message: fmt.Sprintf("stopped after %s without output (silence_timeout)", limit)}
}

// observe returns a runtime whose Logs reports to s. It sees the output before masking holds any back.
func (s *silence) observe(rt runtime.Runtime) runtime.Runtime { return observedRuntime{rt, s} }

type observedRuntime struct {
	runtime.Runtime
	silence *silence
}

func (r observedRuntime) Logs(ctx context.Context, h runtime.Handle, since runtime.Cursor, sink runtime.Sink) error {
	r.silence.reset(true, 0)
	defer r.silence.reset(false, 0)
	return r.Runtime.Logs(ctx, h, since, observedSink{sink, r.silence})
}

type observedSink struct {
	sink    runtime.Sink
	silence *silence
}

func (s observedSink) Write(batch ...runtime.Record) error {
	if len(batch) == 0 {
		return s.sink.Write()
	}
	var credit time.Duration
	if batch[len(batch)-1].Partial {
		credit = partialLineDelay
	}
	s.silence.reset(false, 0)
	defer s.silence.reset(true, credit)
	return s.sink.Write(batch...)
}
