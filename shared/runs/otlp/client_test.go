package otlp

import (
	"compress/gzip"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
)

// handlerTransport answers requests without a network, so that tests can use virtual time.
type handlerTransport http.HandlerFunc

func (h handlerTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	recorder := httptest.NewRecorder()
	h(recorder, req)
	err := req.Context().Err()
	if err != nil {
		return nil, err
	}
	return recorder.Result(), nil
}

func clientOf(handler handlerTransport) *Client {
	c := NewClient(Receiver{Endpoint: "http://otel.test/otlp/", Headers: map[string]string{"key": "secret", "content-type": "text/plain"}})
	c.http.Transport = handler
	return c
}

func TestResponses(t *testing.T) {
	for name, tt := range map[string]struct {
		status            int
		contentType, body string
		want              string // in the error; empty for success
		repeat            bool
	}{
		"accepted":              {status: 200, contentType: protobufType},
		"no content":            {status: 204},
		"unknown content type":  {status: 200, contentType: "text/plain", body: "OK"},
		"empty partial success": {status: 200, contentType: protobufType, body: "\x0a\x00"},
		"unknown field":         {status: 200, contentType: protobufType, body: "\x12\x02hi"},
		"partial success":       {status: 200, contentType: protobufType, body: "\x0a\x07\x08\x03\x12\x03old", want: `3 rejected: "old"`},
		"truncated message":     {status: 200, contentType: protobufType, body: "\x0a\x07\x08", want: "invalid response"},
		"accepted in JSON":      {status: 200, contentType: jsonType, body: `{"partialSuccess":{}}`},
		"partial in JSON":       {status: 200, contentType: jsonType, body: `{"partialSuccess":{"rejectedSpans":"3"}}`, want: "3 rejected"},
		"oversized response":    {status: 200, body: strings.Repeat("x", maxResponse+1), want: "exceeds"},
		"redirect":              {status: 307, want: "307"},
		"bad request":           {status: 400, body: "no tenant" + strings.Repeat(".", 1<<20), want: "no tenant"},
		"server error":          {status: 500, want: "500"},
		"throttled":             {status: 429, want: "429", repeat: true},
		"bad gateway":           {status: 502, want: "502", repeat: true},
		"unavailable":           {status: 503, want: "503", repeat: true},
		"gateway timeout":       {status: 504, want: "504", repeat: true},
	} {
		t.Run(name, func(t *testing.T) {
			requests := 0
			c := clientOf(func(w http.ResponseWriter, _ *http.Request) {
				requests++
				w.Header().Set("Content-Type", tt.contentType)
				w.Header().Set("Location", "/elsewhere")
				w.WriteHeader(tt.status)
				_, _ = io.WriteString(w, tt.body)
			})
			err := c.UploadTraces(t.Context(), nil)
			if requests != 1 || (err == nil) != (tt.want == "") {
				t.Fatalf("got %v after %d requests, want %q after one", err, requests, tt.want)
			}
			if err == nil {
				return
			}
			if !strings.Contains(err.Error(), tt.want) || len(err.Error()) > 1<<16 {
				t.Errorf("got %.200q, want a short error with %q", err, tt.want)
			}
			if errors.Is(err, ErrRejected) == tt.repeat {
				t.Errorf("got %v, want a repeat: %t", err, tt.repeat)
			}
		})
	}
}

func TestASilentReceiverTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clientOf(func(_ http.ResponseWriter, req *http.Request) { <-req.Context().Done() })
		start := time.Now()
		err := c.UploadLogs(t.Context(), nil)
		if !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, ErrRejected) || time.Since(start) != Timeout {
			t.Errorf("got %v after %v", err, time.Since(start))
		}
	})
}

func TestRetryAfterDelaysTheNextRequest(t *testing.T) {
	for name, tt := range map[string]struct {
		header string
		want   time.Duration
	}{
		"absent":    {"", 0},
		"seconds":   {"90", 90 * time.Second},
		"date":      {"Sat, 01 Jan 2000 00:02:00 GMT", 2 * time.Minute}, // virtual time starts at that midnight
		"past date": {"Fri, 31 Dec 1999 00:00:00 GMT", 0},
		"too long":  {"99999999999999", maxRetryAfter},
		"negative":  {"-5", 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var times []time.Time
				c := clientOf(func(w http.ResponseWriter, _ *http.Request) {
					times = append(times, time.Now())
					w.Header().Set("Retry-After", tt.header)
					w.WriteHeader(http.StatusTooManyRequests)
				})
				_ = c.UploadLogs(t.Context(), nil)
				_ = c.UploadLogs(t.Context(), nil)
				if len(times) != 2 || times[1].Sub(times[0]) != tt.want {
					t.Errorf("got requests at %v, want two that are %v apart", times, tt.want)
				}
			})
		})
	}
}

func TestTraceRequest(t *testing.T) {
	span := &tracepb.Span{TraceId: []byte("0123456789abcdef"), SpanId: []byte("01234567"), Kind: tracepb.Span_SPAN_KIND_INTERNAL}
	spans := []*tracepb.ResourceSpans{{ScopeSpans: []*tracepb.ScopeSpans{{Spans: []*tracepb.Span{span}}}}}
	const asJSON = `{"traceId":"30313233343536373839616263646566","spanId":"3031323334353637","kind":1}`
	for name, tt := range map[string]struct{ protocol, tracesProtocol, contentType, want string }{
		"default":           {contentType: protobufType, want: "0123456789abcdef"},
		"JSON":              {protocol: "http/json", contentType: jsonType, want: asJSON},
		"the signal's wins": {protocol: "http/json", tracesProtocol: "http/protobuf", contentType: protobufType, want: "0123456789abcdef"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("OTEL_EXPORTER_OTLP_PROTOCOL", tt.protocol)
			t.Setenv("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", tt.tracesProtocol)
			var req *http.Request
			err := clientOf(func(_ http.ResponseWriter, r *http.Request) { req = r }).UploadTraces(t.Context(), spans)
			if err != nil {
				t.Fatal(err)
			}
			if req.Method != http.MethodPost || req.URL.String() != "http://otel.test/otlp/v1/traces" {
				t.Errorf("got %s %s", req.Method, req.URL)
			}
			for header, want := range map[string]string{"Content-Type": tt.contentType, "Content-Encoding": "gzip", "Key": "secret"} {
				if req.Header.Get(header) != want {
					t.Errorf("%s is %q, want %q", header, req.Header.Get(header), want)
				}
			}
			unzipped, err := gzip.NewReader(req.Body)
			if err != nil {
				t.Fatal(err)
			}
			body, err := io.ReadAll(unzipped)
			compact := strings.ReplaceAll(string(body), " ", "") // protojson varies its spacing
			if err != nil || !strings.Contains(compact, tt.want) {
				t.Errorf("got %q, %v; want %s in it", body, err, tt.want)
			}
		})
	}
}
