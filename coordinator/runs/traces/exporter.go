// Package traces exports finished runs and promotions as OpenTelemetry traces.
//
// The leader follows the event stream from a cursor in the replicated state, so nothing waits for the
// receiver and the backlog takes no memory. A new leader can repeat the last batch, with the same IDs.
package traces

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/metric"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/otlp"
)

const (
	// maxAge is how long a trace waits for the receiver before it is dropped.
	maxAge = time.Hour
	// batchDelay lets traces collect, because each batch costs an entry in the Raft log.
	batchDelay = time.Second
	batchSpans = 1000
	// maxIdleEvents is how many events may pass without a trace before the stored cursor follows them.
	maxIdleEvents = 10_000
)

// The values of the result label.
const (
	sent    = "sent"
	dropped = "dropped"
)

// endings lists the events that end a trace.
var endings = []ci.NotifyEvent{ci.NotifyRunFinished, ci.NotifyPromotionSucceeded, ci.NotifyPromotionFailed, ci.NotifyPromotionStopped}

// Config is what an Exporter needs.
type Config struct {
	Receiver otlp.Receiver
	Store    *state.Store
	Proposer state.Proposer
	// Archived returns a run that has left the state, or ci.NotFound.
	Archived func(context.Context, ci.TenantID, ci.RunID) (*ci.Run, error)
	WebURL   func() string
	Metrics  *metric.Set
	Log      *slog.Logger
}

// Exporter exports traces while Run runs. It outlives terms.
type Exporter struct {
	cfg   Config
	total metric.Counter
}

// New returns an Exporter.
func New(cfg Config) *Exporter {
	e := &Exporter{cfg: cfg}
	e.total = cfg.Metrics.Counter("slipway_otlp_traces_total", "Traces of runs and promotions, by whether they were sent or dropped.", "result")
	e.total.Begin(sent)
	e.total.Begin(dropped)
	return e
}

// term is what the loop knows during one term of leadership. Its one worker owns the fields.
type term struct {
	*Exporter
	client sdktrace.SpanExporter
	cursor state.EventCursor // of the last event that was handled
	idle   int               // events since the cursor was stored
	dirty  bool              // the cursor must be stored
}

// uploader is the otlptrace.Client that receives the spans which the SDK has converted.
type uploader struct{ *otlp.Client }

func (uploader) Start(context.Context) error { return nil }
func (uploader) Stop(context.Context) error  { return nil }

// Run exports traces until ctx ends. It runs on the leader.
func (e *Exporter) Run(ctx context.Context, loops *reconcile.Monitor) error {
	if e.cfg.Receiver.Endpoint == "" {
		<-ctx.Done()
		return nil
	}
	client := otlp.NewClient(e.cfg.Receiver)
	defer client.Close()
	w := e.cfg.Store.Watch()
	defer w.Close()
	v := e.cfg.Store.View()
	t := &term{Exporter: e, client: otlptrace.NewUnstarted(uploader{client}), cursor: state.Exported(v)}
	if t.cursor == (state.EventCursor{}) {
		t.cursor, t.dirty = v.EventsEnd(), true
	}
	var queue *reconcile.Queue[string]
	queue = reconcile.New(reconcile.Config[string]{
		Name: "traces", Warning: "cannot export traces", Log: e.cfg.Log, MinBackoff: time.Second, MaxBackoff: 30 * time.Second,
		Changed: w.C(), Reconcile: t.reconcile,
		Enqueue: func() {
			if c := w.Changed(); c.All || c.Events {
				queue.Add("events")
			}
		},
	})
	return queue.Run(ctx, loops)
}

func (t *term) reconcile(ctx context.Context, _ string) (reconcile.Result, error) {
	if err := t.storeCursor(ctx); err != nil {
		return reconcile.Done, err
	}
	if err := retry.Sleep(ctx, batchDelay); err != nil {
		return reconcile.Done, err
	}
	for more := true; more; {
		var err error
		more, err = t.exportBatch(ctx)
		if err == nil {
			err = t.storeCursor(ctx)
		}
		if err != nil {
			return reconcile.Done, err
		}
	}
	return reconcile.Done, nil
}

func (t *term) storeCursor(ctx context.Context) error {
	if !t.dirty && t.idle < maxIdleEvents {
		return nil
	}
	_, err := t.cfg.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: &state.RecordExport{To: t.cursor}})
	if err == nil {
		t.dirty, t.idle = false, 0
	}
	return err
}

// batch is the traces of a range of events.
type batch struct {
	spans        []sdktrace.ReadOnlySpan
	last         state.EventCursor
	events       int
	traces, lost int
}

// exportBatch sends the next traces and moves the cursor behind them. It reports whether more may follow.
func (t *term) exportBatch(ctx context.Context) (more bool, err error) {
	v := t.cfg.Store.View()
	if gone := v.EventsGone(); t.cursor.Before(gone) {
		t.cfg.Log.WarnContext(ctx, "the export of traces has fallen behind the retained events; skipping some", "from", t.cursor.String(), "to", gone.String())
		t.cursor, t.dirty = gone, true
	}
	b, err := t.collect(ctx, v)
	if err != nil {
		return false, err
	}
	for spans := range slices.Chunk(b.spans, 2*batchSpans) { // one run can have thousands of steps
		err := t.client.ExportSpans(ctx, spans)
		if errors.Is(err, otlp.ErrRejected) {
			t.cfg.Log.WarnContext(ctx, "dropping traces", "count", b.traces, "error", err)
			b.traces, b.lost = 0, b.lost+b.traces
			break
		}
		if err != nil {
			return false, err
		}
	}
	for range b.traces {
		t.total.Add(sent)
	}
	for range b.lost {
		t.total.Add(dropped)
	}
	t.cursor = b.last
	t.idle += b.events
	t.dirty = t.dirty || b.traces+b.lost > 0
	return len(b.spans) >= batchSpans || b.lost > 0, nil
}

// collect reads events behind the cursor until it has a batch. Expired traces form a batch
// of their own, so that they are dropped also while the receiver is unreachable.
func (t *term) collect(ctx context.Context, v *state.View) (b batch, err error) {
	b.last = t.cursor
	rec := newRecorder(v.Cluster().ID)
	v.Events(t.cursor, func(c state.EventCursor, at time.Time, e *ci.Event) bool {
		switch {
		case !slices.Contains(endings, ci.NotifyEvent(e.Kind)):
		case time.Since(at) > maxAge:
			b.lost++
		case b.lost > 0 && b.traces == 0:
			return false
		default:
			err = t.record(ctx, rec, v, e, at)
			if err == nil {
				b.traces++
			} else if ci.KindOf(err) == ci.NotFound {
				b.lost++
				err = nil
			}
		}
		b.last = c
		b.events++
		return err == nil && len(rec.ended) < batchSpans
	})
	b.spans = rec.ended
	return b, err
}

// record records the trace that an event ends. It returns ci.NotFound if the run or promotion has been deleted.
func (t *term) record(ctx context.Context, rec *recorder, v *state.View, e *ci.Event, at time.Time) (err error) {
	if e.Service != nil {
		p := v.Promotion(e.Service.Promotion)
		if p == nil {
			return ci.Errorf(ci.NotFound, "promotion %s has been pruned", e.Service.Promotion)
		}
		rec.record(ctx, promotionTrace(p.ID), e.Tenant, ofPromotion(v, p, t.cfg.WebURL()))
		return nil
	}
	r := v.Run(e.Run)
	if r == nil {
		r, err = t.cfg.Archived(ctx, e.Tenant, e.Run)
	}
	if err != nil {
		return err
	}
	rec.record(ctx, runTrace(r.ID, e.Round), e.Tenant, ofRun(v, r, e, at, t.cfg.WebURL()))
	return nil
}
