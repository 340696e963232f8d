package logexport

import (
	"time"

	"go.opentelemetry.io/otel/attribute"
	sdklog "go.opentelemetry.io/otel/sdk/log"
	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	logspb "go.opentelemetry.io/proto/otlp/logs/v1"
	resourcepb "go.opentelemetry.io/proto/otlp/resource/v1"
)

// encode groups a batch by resource, and keeps the order of each one's lines.
// It handles what Open emits: one scope, and only strings as values.
func encode(batch []entry) []*logspb.ResourceLogs {
	var all []*logspb.ResourceLogs
	scopes := map[attribute.Distinct]*logspb.ScopeLogs{}
	for i := range batch {
		record := &batch[i].record
		origin := record.Resource()
		scope := scopes[origin.Equivalent()]
		if scope == nil {
			scope = &logspb.ScopeLogs{Scope: &commonpb.InstrumentationScope{Name: record.InstrumentationScope().Name}}
			scopes[origin.Equivalent()] = scope
			resource := &resourcepb.Resource{}
			for _, kv := range origin.Attributes() {
				resource.Attributes = append(resource.Attributes, encodeAttribute(kv))
			}
			all = append(all, &logspb.ResourceLogs{Resource: resource, ScopeLogs: []*logspb.ScopeLogs{scope}})
		}
		scope.LogRecords = append(scope.LogRecords, encodeRecord(record))
	}
	return all
}

func encodeRecord(r *sdklog.Record) *logspb.LogRecord {
	encoded := &logspb.LogRecord{
		TimeUnixNano:           unixNano(r.Timestamp()),
		ObservedTimeUnixNano:   unixNano(r.ObservedTimestamp()),
		Body:                   encodeString(r.Body()),
		DroppedAttributesCount: uint32(r.DroppedAttributes()),
	}
	r.WalkAttributes(func(kv attribute.KeyValue) bool {
		encoded.Attributes = append(encoded.Attributes, encodeAttribute(kv))
		return true
	})
	return encoded
}

func encodeAttribute(kv attribute.KeyValue) *commonpb.KeyValue {
	return &commonpb.KeyValue{Key: string(kv.Key), Value: encodeString(kv.Value)}
}

func encodeString(v attribute.Value) *commonpb.AnyValue {
	return &commonpb.AnyValue{Value: &commonpb.AnyValue_StringValue{StringValue: v.AsString()}}
}

// unixNano returns 0, which means unknown, for the zero time.
func unixNano(t time.Time) uint64 { return uint64(max(t.UnixNano(), 0)) }
