// Package logexport exports the output of service instances as OpenTelemetry logs.
//
// Its callers read the engine's log files, so a container never waits for it. The queue is bounded:
// a reader waits briefly for a receiver that keeps up, and otherwise its lines are dropped and counted.
package logexport

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	sdklog "go.opentelemetry.io/otel/sdk/log"

	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/runs/otlp"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// queueLines bounds the queue to 64 MiB, if every line has the maximum length.
	queueLines = 4096
	batchLines = 1024
	batchBytes = 1 << 20
	// batchDelay is how long a batch that is not full waits for more lines.
	batchDelay = 500 * time.Millisecond
	// fullWait is how long a reader waits at a full queue before lines are dropped.
	fullWait = 2 * time.Second
	// flushTimeout is how long a stopping agent sends what is queued. The next one reads the rest again.
	flushTimeout = 2 * time.Second
	warnEvery    = time.Minute
)

// Config is what an Exporter needs.
type Config struct {
	Receiver otlp.Receiver
	// File keeps how far each instance's output was exported, for the next start of the agent.
	File          string
	Cluster, Host string
	Log           *slog.Logger
}

// Exporter sends lines while Run runs. It is safe for concurrent use.
type Exporter struct {
	cfg       Config
	positions *positions
	queue     chan entry
	// stalled is set from when a reader has waited in vain until the receiver takes a batch.
	stalled atomic.Bool
	dropped atomic.Int64

	// These belong to Run.
	client   *otlp.Client
	warned   time.Time
	reported int64 // dropped lines at the last warning
}

// entry is a queued line.
type entry struct {
	instance service.InstanceID
	record   sdklog.Record
}

// New returns an Exporter.
func New(cfg Config) *Exporter {
	return &Exporter{cfg: cfg, positions: loadPositions(cfg.File, time.Now()), queue: make(chan entry, queueLines)}
}

// Dropped returns how many lines were dropped since the agent started.
func (e *Exporter) Dropped() int64 { return e.dropped.Load() }

// enqueue waits for at most fullWait.
func (e *Exporter) enqueue(ctx context.Context, line entry) {
	select {
	case e.queue <- line:
		return
	default:
	}
	if e.stalled.Load() {
		e.dropped.Add(1)
		return
	}
	select {
	case e.queue <- line:
	case <-ctx.Done():
	case <-time.After(fullWait):
		e.stalled.Store(true)
		e.dropped.Add(1)
	}
}

// Run exports lines until ctx ends.
func (e *Exporter) Run(ctx context.Context) error {
	e.client = otlp.NewClient(e.cfg.Receiver)
	defer e.client.Close()
	e.savePositions(ctx)
	// A request in flight outlasts ctx, because the receiver may already have taken it.
	sending, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(flushTimeout, cancel) })
	defer stop()
	for sending.Err() == nil {
		batch := e.nextBatch(ctx)
		if len(batch) == 0 {
			break
		}
		e.deliver(sending, batch)
	}
	return nil
}

// nextBatch waits for lines. Once ctx has ended, it returns only what is queued.
func (e *Exporter) nextBatch(ctx context.Context) (batch []entry) {
	var due <-chan time.Time
	for size := 0; len(batch) < batchLines && size < batchBytes; {
		var line entry
		select {
		case line = <-e.queue:
		case <-due:
			return batch
		case <-ctx.Done():
			if len(e.queue) == 0 {
				return batch
			}
			continue
		}
		if due == nil {
			due = time.After(batchDelay)
		}
		batch = append(batch, line)
		size += len(line.record.Body().AsString())
	}
	return batch
}

// deliver repeats a batch until the receiver has taken or rejected it, or ctx ends.
func (e *Exporter) deliver(ctx context.Context, batch []entry) {
	logs := encode(batch)
	backoff := retry.Backoff{Initial: time.Second, Max: 30 * time.Second}
	for {
		err := e.client.UploadLogs(ctx, logs)
		rejected := errors.Is(err, otlp.ErrRejected)
		if rejected {
			e.dropped.Add(int64(len(batch)))
		}
		e.warn(ctx, err)
		if err == nil || rejected {
			break
		}
		if backoff.Sleep(ctx) != nil {
			return
		}
	}
	e.stalled.Store(false)
	for i := range batch {
		e.positions.advance(batch[i].instance, batch[i].record.Timestamp())
	}
	e.savePositions(ctx)
}

func (e *Exporter) savePositions(ctx context.Context) {
	e.warn(ctx, e.positions.save(time.Now()))
}

// warn logs a failure or newly dropped lines, at most once in warnEvery.
func (e *Exporter) warn(ctx context.Context, err error) {
	total := e.Dropped()
	nothingNew := err == nil && total == e.reported
	if nothingNew || ctx.Err() != nil || time.Since(e.warned) < warnEvery {
		return
	}
	if err == nil {
		err = errors.New("the receiver is too slow, or was unreachable")
	}
	e.warned, e.reported = time.Now(), total
	e.cfg.Log.WarnContext(ctx, "cannot export all service logs", "dropped_lines", total, "error", err)
}
