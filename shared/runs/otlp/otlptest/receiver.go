// Package otlptest has a receiver that decodes OTLP/HTTP with the protocol's own message types.
// It uses TracesData and LogsData, because the request types, which have the same encoding, link gRPC.
package otlptest

import (
	"compress/gzip"
	"encoding/hex"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	common "go.opentelemetry.io/proto/otlp/common/v1"
	logs "go.opentelemetry.io/proto/otlp/logs/v1"
	trace "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"
)

// Span is a received span. IDs are hexadecimal, and Attributes includes those of the resource.
type Span struct {
	Trace, ID, Parent, Name string
	Start, End              time.Time
	Failed                  bool
	Attributes              map[string]string
	Links                   []string // TRACE/SPAN
}

// Log is a received log record. Attributes includes those of the resource.
type Log struct {
	At         time.Time
	Body       string
	Attributes map[string]string
}

// Receiver listens on loopback.
type Receiver struct {
	URL string

	mu      sync.Mutex
	status  int
	refused int
	header  http.Header
	spans   []Span
	logs    []Log
}

// New starts a receiver for the duration of a test.
func New(t *testing.T) *Receiver {
	t.Helper()
	r := &Receiver{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.header = req.Header
		if r.status != 0 {
			r.refused++
			w.WriteHeader(r.status)
			return
		}
		if err := r.decode(req); err != nil {
			t.Logf("cannot decode the request to %s: %v", req.URL, err)
			w.WriteHeader(http.StatusBadRequest)
		}
	}))
	t.Cleanup(server.Close)
	r.URL = server.URL
	return r
}

// Fail makes the receiver answer with an HTTP status. With 0 it accepts requests again.
func (r *Receiver) Fail(status int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.status = status
}

// Refused returns how many requests were answered with the status of Fail.
func (r *Receiver) Refused() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.refused
}

// Header returns a header of the latest request.
func (r *Receiver) Header(name string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.header.Get(name)
}

// Spans returns the spans received so far.
func (r *Receiver) Spans() []Span {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.spans)
}

// Logs returns the log records received so far.
func (r *Receiver) Logs() []Log {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.logs)
}

func (r *Receiver) decode(req *http.Request) error {
	unzipped, err := gzip.NewReader(req.Body)
	if err != nil {
		return err
	}
	body, err := io.ReadAll(unzipped)
	if err != nil {
		return err
	}
	switch req.URL.Path {
	case "/v1/traces":
		return r.decodeSpans(body)
	case "/v1/logs":
		return r.decodeLogs(body)
	}
	return http.ErrNotSupported
}

func (r *Receiver) decodeSpans(body []byte) error {
	var req trace.TracesData
	if err := proto.Unmarshal(body, &req); err != nil {
		return err
	}
	for _, resource := range req.GetResourceSpans() {
		for _, scope := range resource.GetScopeSpans() {
			for _, s := range scope.GetSpans() {
				span := Span{
					Trace: hex.EncodeToString(s.GetTraceId()), ID: hex.EncodeToString(s.GetSpanId()), Parent: hex.EncodeToString(s.GetParentSpanId()),
					Name: s.GetName(), Start: timeOf(s.GetStartTimeUnixNano()), End: timeOf(s.GetEndTimeUnixNano()),
					Failed:     s.GetStatus().GetCode() == trace.Status_STATUS_CODE_ERROR,
					Attributes: attributes(resource.GetResource().GetAttributes(), s.GetAttributes()),
				}
				for _, l := range s.GetLinks() {
					span.Links = append(span.Links, hex.EncodeToString(l.GetTraceId())+"/"+hex.EncodeToString(l.GetSpanId()))
				}
				r.spans = append(r.spans, span)
			}
		}
	}
	return nil
}

func (r *Receiver) decodeLogs(body []byte) error {
	var req logs.LogsData
	if err := proto.Unmarshal(body, &req); err != nil {
		return err
	}
	for _, resource := range req.GetResourceLogs() {
		for _, scope := range resource.GetScopeLogs() {
			for _, l := range scope.GetLogRecords() {
				r.logs = append(r.logs, Log{
					At: timeOf(l.GetTimeUnixNano()), Body: l.GetBody().GetStringValue(),
					Attributes: attributes(resource.GetResource().GetAttributes(), l.GetAttributes()),
				})
			}
		}
	}
	return nil
}

func timeOf(nanoseconds uint64) time.Time { return time.Unix(0, int64(nanoseconds)) }

func attributes(lists ...[]*common.KeyValue) map[string]string {
	all := map[string]string{}
	for _, kv := range slices.Concat(lists...) {
		all[kv.GetKey()] = kv.GetValue().GetStringValue()
		if number, ok := kv.GetValue().GetValue().(*common.AnyValue_IntValue); ok {
			all[kv.GetKey()] = strconv.FormatInt(number.IntValue, 10)
		}
	}
	return all
}
