// Package readahead downloads the parts of a large object concurrently, and delivers them in order.
// One connection to an object store is much slower than a host's network.
package readahead

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// connections is also the number of parts in memory.
	connections = 4
	// maxTries applies to each part.
	maxTries = 3
	// firstDelay precedes a part's second try, and then doubles.
	firstDelay = 250 * time.Millisecond
)

// Parts describes an object.
type Parts struct {
	Sizes []int64
	// Open returns a part from its beginning. It is called again if it or the body fails with ci.Unavailable
	// or with an error that has no kind.
	Open func(ctx context.Context, part int) (io.ReadCloser, error)
	// Stall is how long one try of a part may deliver nothing.
	Stall time.Duration
}

// Copy writes the parts to w, and returns the number of bytes written. It writes only complete parts.
// If a part breaks, stalls or is too short in every try, the error is ci.Unavailable. Other errors keep their kind.
func (p Parts) Copy(ctx context.Context, w io.Writer) (int64, error) {
	var written int64 // guarded by the turn
	var turns [connections]chan struct{}
	for i := range turns {
		turns[i] = make(chan struct{}, 1)
	}
	turns[0] <- struct{}{}
	g, ctx := errgroup.WithContext(ctx)
	for worker := range min(connections, len(p.Sizes)) {
		g.Go(func() error {
			buffer := make([]byte, slices.Max(p.Sizes))
			for part := worker; part < len(p.Sizes); part += connections {
				data := buffer[:p.Sizes[part]]
				err := p.read(ctx, part, data)
				if err != nil {
					return err
				}
				select {
				case <-turns[worker]:
				case <-ctx.Done():
					return context.Cause(ctx)
				}
				n, err := w.Write(data)
				written += int64(n)
				if err != nil {
					return err
				}
				turns[(worker+1)%connections] <- struct{}{}
			}
			return nil
		})
	}
	err := g.Wait()
	return written, err
}

// read fills data with a part, and retries transient failures.
func (p Parts) read(ctx context.Context, part int, data []byte) error {
	delay := firstDelay
	for try := 1; ; try++ {
		err := p.readOnce(ctx, part, data)
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case !isTransient(err):
			return fmt.Errorf("part %d of %d: %w", part+1, len(p.Sizes), err)
		case try == maxTries:
			return ci.Errorf(ci.Unavailable, "part %d of %d failed %d times: %w", part+1, len(p.Sizes), try, err)
		}
		select {
		case <-time.After(delay):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		delay *= 2
	}
}

func isTransient(err error) bool {
	kind := ci.KindOf(err)
	return kind == ci.Unavailable || kind == ci.Internal // network errors have no kind
}

func (p Parts) readOnce(ctx context.Context, part int, data []byte) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stall := time.AfterFunc(p.Stall, func() { cancel(fmt.Errorf("the transfer made no progress for %s", p.Stall)) })
	defer stall.Stop()
	body, err := p.Open(ctx, part)
	if err == nil {
		defer body.Close()
		_, err = io.ReadFull(watched{body, stall, p.Stall}, data)
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.Is(err, io.EOF): // a reader of the object must not take it for the end
		return io.ErrUnexpectedEOF
	}
	return err
}

// watched restarts a timer at each read.
type watched struct {
	io.Reader
	timer *time.Timer
	limit time.Duration
}

func (w watched) Read(p []byte) (int, error) {
	w.timer.Reset(w.limit)
	return w.Reader.Read(p)
}

// Pipe returns what produce writes, followed by its error. Close cancels produce and waits for it.
func Pipe(ctx context.Context, produce func(context.Context, io.Writer) error) io.ReadCloser {
	ctx, cancel := context.WithCancel(ctx)
	r, w := io.Pipe()
	p := &pipe{PipeReader: r, cancel: cancel}
	p.producer.Go(func() { w.CloseWithError(produce(ctx, w)) })
	return p
}

type pipe struct {
	*io.PipeReader
	cancel   context.CancelFunc
	producer sync.WaitGroup
}

func (p *pipe) Close() error {
	p.cancel()
	defer p.producer.Wait()
	return p.PipeReader.Close()
}
