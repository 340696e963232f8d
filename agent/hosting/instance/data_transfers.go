package instance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/agent/data/backupstream"
	"github.com/slipway-ci/slipway/shared/base/retry"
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

// transfers runs the backups, restores, moves and upgrades of the host. They do not survive a restart of the agent.
type transfers struct {
	m     *Manager
	slots chan struct{}
	trial chan struct{} // one trial restore runs at a time

	mu  sync.Mutex
	all map[string]*transfer
}

// transfer is one service.TransferJob.
type transfer struct {
	m       *Manager
	job     *service.TransferJob
	stream  *backupstream.Stream
	ordered atomic.Pointer[time.Time]
	reading atomic.Bool // a backup has its slot
	cancel  func()
	done    chan struct{}
	err     error // set before done is closed

	began   time.Time
	imageID string
	// order is the leader's latest. arrived signals a new one, and passed the end of a pass.
	order           atomic.Pointer[service.TransferOrder]
	arrived, passed chan struct{}

	mu     sync.Mutex
	result service.TransferStatus
}

func newTransfers(m *Manager) *transfers {
	return &transfers{m: m, slots: make(chan struct{}, maxBackups), trial: make(chan struct{}, 1), all: map[string]*transfer{}}
}

// Transfer starts, continues or cancels a transfer, and returns its status. An order can be repeated.
func (m *Manager) Transfer(ctx context.Context, order *service.TransferOrder) (*service.TransferStatus, error) {
	if err := m.awaitReady(ctx); err != nil {
		return nil, err
	}
	t, err := m.transfers.find(order)
	if err != nil {
		return nil, err
	}
	if t == nil {
		return &service.TransferStatus{Done: true, Interrupted: true, Error: "the agent was restarted, or lost contact with the coordinators"}, nil
	}
	t.ordered.Store(new(time.Now()))
	if order.Cancel {
		t.cancel()
	} else {
		t.stream.Offer(order.FirstPart, order.Links, order.Limit)
		t.order.Store(order)
		signal(t.arrived)
	}
	if order.Pass.Number == 0 || t.status().Passes < order.Pass.Number {
		select {
		case <-t.done:
		case <-t.passed:
		case <-t.stream.Hungry():
		case <-time.After(order.Wait):
		case <-ctx.Done():
		}
	}
	return t.status(), nil
}

func (t *transfer) ended() bool {
	select {
	case <-t.done:
		return true
	default:
		return false
	}
}

// status reads the progress last, so that it is complete for the passes and the result that it reports.
func (t *transfer) status() *service.TransferStatus {
	ended := t.ended()
	t.mu.Lock()
	status := t.result
	t.mu.Unlock()
	status.Done = ended
	if ended && t.err != nil {
		status.Error = t.mask(t.err.Error())
	}
	status.Progress, status.NextPart = t.stream.Progress()
	return &status
}

func (t *transfer) mask(text string) string {
	return truncate(newMasker(t.job.Credentials.Secrets).String(text), service.MaxMessage)
}

func (t *transfer) note(change func(*service.TransferStatus)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	change(&t.result)
}

func (t *transfer) warn(text string) {
	t.note(func(s *service.TransferStatus) {
		if !strings.Contains(s.Warning, text) {
			s.Warning = t.mask(strings.TrimPrefix(s.Warning+"; "+text, "; "))
		}
	})
}

// awaitPass returns the order that allows a pass.
func (t *transfer) awaitPass(ctx context.Context, number int) (*service.TransferOrder, error) {
	for {
		if order := t.order.Load(); order.Pass.Number == number {
			return order, nil
		}
		select {
		case <-t.arrived:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

func (t *transfer) completePass() {
	t.note(func(s *service.TransferStatus) { s.Passes++ })
	signal(t.passed)
}

// any reports whether a transfer that has not ended matches.
func (ts *transfers) any(match func(*transfer) bool) bool {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	for _, t := range ts.all {
		if !t.ended() && match(t) {
			return true
		}
	}
	return false
}

// find returns the transfer of an order, which it starts if it should. It returns nil for an unknown one.
func (ts *transfers) find(order *service.TransferOrder) (*transfer, error) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if t := ts.all[order.ID]; t != nil || order.Start == nil {
		return t, nil
	}
	if order.Start.Revision > 0 && ts.m.cfg.Tool == nil {
		return nil, ci.Errorf(ci.Unsupported, "this agent lacks the capability %s", ci.CapDataCare)
	}
	if order.Start.Kind == service.TransferVerify {
		order.Start.Volume.ID = scratchPrefix + order.ID
	}
	for _, other := range ts.all {
		if other.job.Kind == service.TransferWAL && other.job.Backup == order.Start.Backup { // of an earlier leader
			other.cancel()
		}
	}
	canceled := make(chan struct{})
	t := &transfer{
		m: ts.m, job: order.Start, stream: backupstream.NewStream(cmp.Or(ts.m.cfg.Store, http.DefaultClient)), done: make(chan struct{}),
		cancel: sync.OnceFunc(func() { close(canceled) }),
		began:  time.Now(), arrived: make(chan struct{}, 1), passed: make(chan struct{}, 1),
	}
	t.order.Store(order)
	t.ordered.Store(new(time.Now()))
	started := ts.m.tasks.Go("transfer "+order.ID, func(ctx context.Context) {
		work, stop := context.WithCancelCause(ctx)
		var wg sync.WaitGroup
		wg.Go(func() { stop(t.supervise(work, canceled)) })
		if t.err = ts.run(work, t); ctx.Err() != nil {
			t.err = errors.New("the agent was stopped")
			t.note(func(s *service.TransferStatus) { s.Interrupted = true })
		} else if t.err != nil && work.Err() != nil {
			t.err = context.Cause(work)
		}
		stop(nil)
		wg.Wait()
		close(t.done)
		signal(ts.m.tidy) // the volume may be waiting for its deletion
		for ctx.Err() == nil && time.Since(*t.ordered.Load()) < transferLease {
			retry.Pause(ctx, time.Minute)
		}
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
	var work func(context.Context) error
	var slots chan struct{}
	switch kind := t.job.Kind; {
	case kind == service.TransferWAL:
		return t.archiveWAL(ctx)
	case kind == service.TransferMove:
		work = t.move
	case kind == service.TransferUpgrade:
		work = t.upgrade
	case kind == service.TransferVerify:
		work = t.restore
		slots = ts.trial
	case kind != "":
		return fmt.Errorf("this agent cannot run a transfer of the kind %q; upgrade it", kind)
	case t.job.Identity != "":
		work = t.restore
	default:
		work = t.backUp
		slots = ts.slots
	}
	if slots != nil {
		select {
		case slots <- struct{}{}:
			defer func() { <-slots }()
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	t.reading.Store(slots == ts.slots)
	imageID, release, err := t.image(ctx, &t.job.Assignment)
	if err != nil {
		return err
	}
	defer release()
	t.imageID = imageID
	return work(ctx)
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
