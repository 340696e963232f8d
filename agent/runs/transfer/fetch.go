package transfer

import (
	"context"
	"errors"
	"time"

	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

const (
	// maxWait allows for the largest upload. One that makes no progress fails much sooner.
	maxWait = 30 * time.Minute
	// maxReplacements limits the free tries for an object that other hosts keep replacing.
	maxReplacements = 3
)

// ErrReplaced means that an object has ceased to have the item. That is no outage, because the item's host can upload it again.
var ErrReplaced = errors.New("another run has replaced its archive")

// Fetch gets one item from another host.
type Fetch struct {
	Ask    orders.Ask
	Wanted caches.Wanted
	// MaxOutage is the limit of Retry. With zero, the first outage ends the fetch.
	MaxOutage time.Duration
	// Find returns an earlier upload of the item, or the zero value. It needs no answer from the item's host.
	Find func(context.Context) (caches.Location, error)
	// Download stores the item on this host. It may return ErrReplaced.
	Download func(context.Context, caches.Location) error
	// Waiting is called once, if the upload takes longer than the first request for it.
	Waiting func()
}

// fetching is the state of one Fetch.Run.
type fetching struct {
	Fetch
	deadline     time.Time // of all waits
	announced    bool
	replacements int
}

// Run has the item's host upload it if necessary, and downloads it. The caller must hold no lock that an upload needs,
// because that host may be this one, or may be waiting for this one.
func (f Fetch) Run(ctx context.Context) error {
	state := &fetching{Fetch: f, deadline: time.Now().Add(maxWait)}
	return Retry(ctx, f.MaxOutage, func() error { return state.try(ctx) })
}

func (f *fetching) try(ctx context.Context) error {
	for {
		at, err := f.Find(ctx)
		if err == nil && at.Object == "" {
			at, err = f.await(ctx)
		}
		if err != nil {
			return err
		}
		err = f.Download(ctx, at)
		switch {
		case err == nil:
			return nil
		case at.Base != "" && f.Wanted.Have != nil: // the base may have been deleted meanwhile
			f.Wanted.Have = nil
		case errors.Is(err, ErrReplaced) && f.replacements < maxReplacements:
			f.replacements++
		default:
			return err
		}
	}
}

// await needs no pause, because the item's host delays its answer while it uploads.
func (f *fetching) await(ctx context.Context) (caches.Location, error) {
	ctx, cancel := context.WithDeadline(ctx, f.deadline)
	defer cancel()
	for ctx.Err() == nil {
		at, err := orders.LocateCache.Do(ctx, f.Ask, f.Wanted)
		switch {
		case at.Lost != "":
			return at, Lost(at.Lost)
		case err != nil || at.Object != "":
			return at, err
		case !f.announced:
			f.announced = true
			f.Waiting()
		}
	}
	return caches.Location{}, context.Cause(ctx)
}

// Answer turns the result of an upload into the answer for the host that awaits it.
func Answer(at caches.Location, err error) (caches.Location, error) {
	lost, isLost := errors.AsType[Lost](err)
	if isLost {
		return caches.Location{Lost: lost.Error()}, nil
	}
	return at, err
}
