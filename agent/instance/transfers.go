package instance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/agent/internal/backup"
	"github.com/slipway-ci/slipway/internal/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// transferLease is how long a transfer, or its result, outlives the leader's last order about it.
	transferLease = 10 * time.Minute
	// stallLimit ends a backup that produces no data. A restore may pause for longer, to build an index.
	stallLimit = 15 * time.Minute
	// maxBackups is how many backups a host takes concurrently. Restores never wait.
	maxBackups = 3
)

// transfers runs the backups and restores of the host. They do not survive a restart of the agent.
type transfers struct {
	m     *Manager
	slots chan struct{}

	mu  sync.Mutex
	all map[string]*transfer
}

// transfer is one backup or restore.
type transfer struct {
	m       *Manager
	job     *service.TransferJob
	stream  *backup.Stream
	ordered atomic.Pointer[time.Time]
	reading atomic.Bool // a backup has its slot
	cancel  func()
	done    chan struct{}
	err     error // set before done is closed
}

func newTransfers(m *Manager) *transfers {
	return &transfers{m: m, slots: make(chan struct{}, maxBackups), all: map[string]*transfer{}}
}

// Transfer starts, continues or cancels a backup or restore, and returns its status. An order can be repeated.
func (m *Manager) Transfer(ctx context.Context, order *service.TransferOrder) (*service.TransferStatus, error) {
	if err := m.awaitReady(ctx); err != nil {
		return nil, err
	}
	t, err := m.transfers.find(order)
	if err != nil {
		return nil, err
	}
	if t == nil {
		return &service.TransferStatus{Done: true, Error: "the agent was restarted, or lost contact with the coordinators"}, nil
	}
	t.ordered.Store(new(time.Now()))
	if order.Cancel {
		t.cancel()
	} else {
		t.stream.Offer(order.FirstPart, order.Links, order.Limit)
	}
	wait := time.NewTimer(order.Wait)
	defer wait.Stop()
	status := &service.TransferStatus{}
	select {
	case <-t.done:
	case <-t.stream.Hungry():
	case <-wait.C:
	case <-ctx.Done():
	}
	select {
	case <-t.done:
		if status.Done = true; t.err != nil {
			status.Error = truncate(newMasker(t.job.Credentials.Secrets).String(t.err.Error()), service.MaxMessage)
		}
	default:
	}
	status.Progress, status.NextPart = t.stream.Progress()
	return status, nil
}

// find returns the transfer of an order, which it starts if it should. It returns nil for an unknown one.
func (ts *transfers) find(order *service.TransferOrder) (*transfer, error) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if t := ts.all[order.ID]; t != nil || order.Start == nil {
		return t, nil
	}
	canceled := make(chan struct{})
	t := &transfer{
		m: ts.m, job: order.Start, stream: backup.NewStream(cmp.Or(ts.m.cfg.Store, http.DefaultClient)), done: make(chan struct{}),
		cancel: sync.OnceFunc(func() { close(canceled) }),
	}
	t.ordered.Store(new(time.Now()))
	started := ts.m.tasks.Go("transfer "+order.ID, func(ctx context.Context) {
		work, stop := context.WithCancelCause(ctx)
		var wg sync.WaitGroup
		wg.Go(func() { stop(t.supervise(work, canceled)) })
		if t.err = ts.run(work, t); ctx.Err() != nil {
			t.err = errors.New("the agent was stopped")
		} else if t.err != nil && work.Err() != nil {
			t.err = context.Cause(work)
		}
		stop(nil)
		wg.Wait()
		close(t.done)
		signal(ts.m.tidy) // the volume may be waiting for its deletion
		retry.Pause(ctx, transferLease)
		ts.mu.Lock()
		defer ts.mu.Unlock()
		delete(ts.all, order.ID)
	})
	if !started {
		return nil, ci.Errorf(ci.Unavailable, "the agent is stopping")
	}
	ts.all[order.ID] = t
	return t, nil
}

func (ts *transfers) run(ctx context.Context, t *transfer) error {
	if t.job.Identity != "" {
		return t.restore(ctx)
	}
	select {
	case ts.slots <- struct{}{}:
		defer func() { <-ts.slots }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	t.reading.Store(true)
	return t.backUp(ctx)
}

// supervise returns why the transfer must end, or nil when ctx ends.
func (t *transfer) supervise(ctx context.Context, canceled <-chan struct{}) error {
	tick := time.NewTicker(10 * time.Second)
	defer tick.Stop()
	var last service.TransferProgress
	for moved := time.Now(); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-canceled:
			return errors.New("it was canceled")
		case <-tick.C:
		}
		if now, _ := t.stream.Progress(); now != last || !t.reading.Load() {
			last, moved = now, time.Now()
		}
		switch {
		case time.Since(*t.ordered.Load()) > transferLease:
			return fmt.Errorf("no coordinator has asked about it for %s", transferLease)
		case time.Since(moved) > stallLimit:
			return fmt.Errorf("the dump has produced no data for %s", stallLimit)
		}
	}
}
