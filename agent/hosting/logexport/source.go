package logexport

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/log"
	sdklog "go.opentelemetry.io/otel/sdk/log"
	"go.opentelemetry.io/otel/sdk/resource"

	"github.com/slipway-ci/slipway/shared/runs/otlp"
	"github.com/slipway-ci/slipway/shared/service"
)

// Open returns the function that queues the masked lines of an instance, and the time after which to read them.
func (e *Exporter) Open(a *service.Assignment) (emit func(context.Context, service.LogLine), after time.Time) {
	provider := sdklog.NewLoggerProvider(sdklog.WithResource(e.resourceOf(a)), sdklog.WithProcessor(processor{e, a.ID}))
	logger := provider.Logger("slipway")
	return func(ctx context.Context, l service.LogLine) {
		stream := "stdout"
		if l.Stderr {
			stream = "stderr"
		}
		var r log.Record
		r.SetTimestamp(l.At)
		r.SetBody(attribute.StringValue(otlp.Text(l.Text)))
		r.AddAttributes(attribute.String("log.iostream", stream))
		logger.Emit(ctx, r)
	}, e.positions.of(a.ID)
}

func (e *Exporter) resourceOf(a *service.Assignment) *resource.Resource {
	var attributes []attribute.KeyValue
	for key, value := range map[string]string{
		"service.name":                a.Key.Service,
		"service.namespace":           string(a.Tenant),
		"service.version":             a.Release,
		"service.instance.id":         string(a.ID),
		"deployment.environment.name": a.Key.Environment,
		"vcs.ref.head.revision":       a.Commit,
		"host.name":                   e.cfg.Host,
		"slipway.cluster":             e.cfg.Cluster,
		"slipway.tenant":              string(a.Tenant),
		"slipway.sandbox":             a.Key.Sandbox,
		"slipway.process":             a.Process,
	} {
		if value != "" {
			attributes = append(attributes, attribute.String(key, otlp.Text(value)))
		}
	}
	return resource.NewSchemaless(attributes...)
}

// processor passes the records of one instance to the queue. The SDK's batch processor would need
// a queue for each instance, and does not say what it has dropped or delivered.
type processor struct {
	exporter *Exporter
	instance service.InstanceID
}

func (p processor) OnEmit(ctx context.Context, r *sdklog.Record) error {
	p.exporter.enqueue(ctx, entry{instance: p.instance, record: r.Clone()})
	return nil
}

func (processor) Enabled(context.Context, sdklog.EnabledParameters) bool { return true }
func (processor) ForceFlush(context.Context) error                       { return nil }
func (processor) Shutdown(context.Context) error                         { return nil }
