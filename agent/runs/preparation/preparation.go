// Package preparation records the time and the downloaded bytes of each part of a step's preparation.
// Like a trace, the record travels in a context. Without one, the functions have no effect.
package preparation

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

type (
	recordKey struct{}
	bytesKey  struct{}
)

// Record collects the finished parts. It is safe for concurrent use.
type Record struct {
	mu    sync.Mutex
	parts []ci.PreparationPart
}

// New starts a record.
func New(ctx context.Context) (context.Context, *Record) {
	r := &Record{}
	return context.WithValue(ctx, recordKey{}, r), r
}

// Parts returns the finished parts in the order of their starts.
func (r *Record) Parts() []ci.PreparationPart {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.SortedStableFunc(slices.Values(r.parts), func(a, b ci.PreparationPart) int { return a.StartedAt.Compare(b.StartedAt) })
}

// Start begins a part, and returns the context for its downloads. The caller must call finish once.
func Start(ctx context.Context, kind, name string) (_ context.Context, finish func()) {
	r, ok := ctx.Value(recordKey{}).(*Record)
	if !ok {
		return ctx, func() {}
	}
	began := time.Now()
	bytes := new(atomic.Int64)
	return context.WithValue(ctx, bytesKey{}, bytes), func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.parts = append(r.parts, ci.PreparationPart{
			Kind: kind, Name: name, StartedAt: began, Duration: time.Since(began), Bytes: bytes.Load(),
		})
	}
}

// Downloaded adds to the bytes of the context's part.
func Downloaded(ctx context.Context, n int64) {
	bytes, ok := ctx.Value(bytesKey{}).(*atomic.Int64)
	if ok && n > 0 {
		bytes.Add(n)
	}
}
