package traces

import (
	"context"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/otlp"
	"github.com/slipway-ci/slipway/shared/version"
)

// recorder replays finished spans through the SDK. It is the SDK's ID generator and span processor, for one goroutine.
type recorder struct {
	tracer trace.Tracer
	next   trace.SpanContext // of the span that is being started
	ended  []sdktrace.ReadOnlySpan
}

func newRecorder(cluster string) *recorder {
	r := &recorder{}
	origin := resource.NewSchemaless(
		attribute.String("service.name", "slipway"), attribute.String("service.version", version.Version), attribute.String("slipway.cluster", cluster),
	)
	provider := sdktrace.NewTracerProvider(
		sdktrace.WithResource(origin), sdktrace.WithSampler(sdktrace.AlwaysSample()), sdktrace.WithIDGenerator(r), sdktrace.WithSpanProcessor(r),
	)
	r.tracer = provider.Tracer("slipway")
	return r
}

// record adds a span and its children to ended.
func (r *recorder) record(ctx context.Context, name traceName, tenant ci.TenantID, s span) {
	s.set("slipway.tenant", string(tenant))
	options := []trace.SpanStartOption{trace.WithTimestamp(s.start), trace.WithAttributes(s.attributes...)}
	for _, other := range s.links {
		options = append(options, trace.WithLinks(trace.Link{SpanContext: other.spanContext("")}))
	}
	r.next = name.spanContext(s.key)
	ctx, started := r.tracer.Start(ctx, otlp.Text(s.name), options...)
	if s.failed {
		started.SetStatus(codes.Error, otlp.Text(ci.Cut(s.message, ci.MaxEventMessage)))
	}
	if s.end.Before(s.start) { // the clocks of agents and leaders differ
		s.end = s.start
	}
	started.End(trace.WithTimestamp(s.end))
	for _, child := range s.children {
		r.record(ctx, name, tenant, child)
	}
}

func (r *recorder) NewIDs(context.Context) (trace.TraceID, trace.SpanID) {
	return r.next.TraceID(), r.next.SpanID()
}

func (r *recorder) NewSpanID(context.Context, trace.TraceID) trace.SpanID { return r.next.SpanID() }

func (r *recorder) OnEnd(s sdktrace.ReadOnlySpan) { r.ended = append(r.ended, s) }

func (*recorder) OnStart(context.Context, sdktrace.ReadWriteSpan) {}
func (*recorder) ForceFlush(context.Context) error                { return nil }
func (*recorder) Shutdown(context.Context) error                  { return nil }
