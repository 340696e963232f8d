package otlp

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	logspb "go.opentelemetry.io/proto/otlp/logs/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/slipway-ci/slipway/shared/base/httptransport"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/version"
)

const (
	// Timeout bounds one request.
	Timeout = 10 * time.Second
	// maxRetryAfter bounds the pause that a receiver can ask for.
	maxRetryAfter = 5 * time.Minute
	maxResponse   = 4 << 20

	protobufType = "application/x-protobuf"
	jsonType     = "application/json"
)

// ErrRejected marks a batch that the receiver has refused, wholly or in part. It must not be sent again.
var ErrRejected = errors.New("the receiver rejected the data")

// Client posts batches to a receiver. Each upload is one request, which the caller repeats after any
// error but ErrRejected. It first waits for the Retry-After of the previous response.
// A Client is not safe for concurrent use.
//
// The SDK's HTTP exporters and the protocol's request types link gRPC. Client sends TracesData and
// LogsData instead, which have the same encoding as the requests.
type Client struct {
	receiver   Receiver
	http       *http.Client
	jsonTraces bool
	notBefore  time.Time
}

// NewClient returns a Client, which the caller must close.
func NewClient(r Receiver) *Client {
	protocol := cmp.Or(
		strings.TrimSpace(os.Getenv("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL")),
		strings.TrimSpace(os.Getenv("OTEL_EXPORTER_OTLP_PROTOCOL")),
	)
	return &Client{
		receiver:   r,
		jsonTraces: protocol == "http/json",
		http: &http.Client{
			Transport: httptransport.New(&http.Transport{Proxy: http.ProxyFromEnvironment, IdleConnTimeout: 30 * time.Second}),
			// A redirect could turn a POST into a GET, or pass the headers to another host.
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		},
	}
}

// Close closes idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// UploadLogs sends log records.
func (c *Client) UploadLogs(ctx context.Context, logs []*logspb.ResourceLogs) error {
	return c.upload(ctx, "logs", protobufType, proto.Marshal, &logspb.LogsData{ResourceLogs: logs})
}

// UploadTraces sends spans.
func (c *Client) UploadTraces(ctx context.Context, spans []*tracepb.ResourceSpans) error {
	data := &tracepb.TracesData{ResourceSpans: spans}
	if c.jsonTraces {
		return c.upload(ctx, "traces", jsonType, protojson.MarshalOptions{UseEnumNumbers: true}.Marshal, withHexIDs(data))
	}
	return c.upload(ctx, "traces", protobufType, proto.Marshal, data)
}

// withHexIDs returns a copy for protojson, which writes bytes in base64 where OTLP requires hexadecimal.
// An ID's 16 or 32 hexadecimal digits are also valid base64, so the copy has the bytes that encode to them.
func withHexIDs(data *tracepb.TracesData) *tracepb.TracesData {
	convert := func(ids ...*[]byte) {
		for _, id := range ids {
			*id, _ = base64.StdEncoding.DecodeString(hex.EncodeToString(*id))
		}
	}
	data = proto.CloneOf(data)
	for _, resource := range data.GetResourceSpans() {
		for _, scope := range resource.GetScopeSpans() {
			for _, span := range scope.GetSpans() {
				convert(&span.TraceId, &span.SpanId, &span.ParentSpanId)
				for _, link := range span.GetLinks() {
					convert(&link.TraceId, &link.SpanId)
				}
			}
		}
	}
	return data
}

func (c *Client) upload(ctx context.Context, signal, contentType string, marshal func(proto.Message) ([]byte, error), data proto.Message) error {
	body, err := marshal(data)
	if err != nil {
		return fmt.Errorf("%w: cannot encode %s: %w", ErrRejected, signal, err)
	}
	err = retry.Sleep(ctx, time.Until(c.notBefore))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	req, err := c.newRequest(ctx, signal, contentType, body)
	if err != nil {
		return err
	}
	res, err := c.http.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = res.Body.Close() }()
	err = checkResponse(res)
	if err == nil {
		return nil
	}
	reason := ci.Cut(err.Error(), ci.MaxEventMessage) // it can quote a complete response
	switch res.StatusCode {
	case http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		c.notBefore = time.Now().Add(retryAfter(res.Header.Get("Retry-After")))
		return fmt.Errorf("%s: %s", req.URL, reason)
	default:
		return fmt.Errorf("%w: %s: %s", ErrRejected, req.URL, reason)
	}
}

func (c *Client) newRequest(ctx context.Context, signal, contentType string, body []byte) (*http.Request, error) {
	var zipped bytes.Buffer
	w := gzip.NewWriter(&zipped)
	_, _ = w.Write(body) // Close reports the error
	err := w.Close()
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, c.receiver.URL(signal), &zipped)
	if err != nil {
		return nil, err
	}
	req.Header.Set("User-Agent", "slipway/"+version.Version)
	for name, value := range c.receiver.Headers {
		req.Header.Set(name, value)
	}
	req.Header.Set("Content-Type", contentType)
	req.Header.Set("Content-Encoding", "gzip")
	return req, nil
}

// checkResponse returns nil if the receiver has accepted the complete batch without a warning.
func checkResponse(res *http.Response) error {
	body, err := io.ReadAll(io.LimitReader(res.Body, maxResponse+1))
	switch {
	case err != nil:
		return fmt.Errorf("%s: cannot read the response: %w", res.Status, err)
	case len(body) > maxResponse:
		return fmt.Errorf("%s: the response exceeds %d bytes", res.Status, maxResponse)
	case res.StatusCode/100 != 2:
		return fmt.Errorf("%s: %q", res.Status, bytes.TrimSpace(body))
	}
	partial, err := parsePartialSuccess(res.Header.Get("Content-Type"), body)
	if err != nil {
		return fmt.Errorf("%s: invalid response: %w", res.Status, err)
	}
	if partial != (partialSuccess{}) {
		return fmt.Errorf("partial success, %d rejected: %q", partial.rejected, partial.message)
	}
	return nil
}

// retryAfter reads a Retry-After header, which has seconds or a date. It returns 0 for anything else.
func retryAfter(header string) time.Duration {
	seconds, err := strconv.ParseUint(header, 10, 64)
	if err == nil {
		return time.Duration(min(seconds, uint64(maxRetryAfter/time.Second))) * time.Second
	}
	date, err := http.ParseTime(header)
	if err != nil {
		return 0
	}
	return min(time.Until(date), maxRetryAfter)
}
