package proxy

import (
	"net/http"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/hosting/telemetry"
)

const (
	// statusCanceled is what an access log shows for a request that its client has canceled, as in nginx.
	statusCanceled = 499
	// hangAfter is how long a client must have waited for its cancellation to count against the instance.
	hangAfter = 5 * time.Second
)

// result is what the metrics need to know about an exchange.
type result struct {
	began   time.Time
	status  int           // as the local instance sent it
	latency time.Duration // until its response headers
	failure *failure      // why no instance has answered
	counted bool
}

// countDropped counts an attempt that an instance has not answered, unless the client is the cause.
func (e *exchange) countDropped(in *instance, waited time.Duration) {
	clientLeft := e.in.Context().Err() != nil || e.body.failed()
	if !clientLeft || waited >= hangAfter && !e.body.unread() {
		in.meter.dropped.Add(1)
	}
}

// count counts the exchange once, if this proxy is the one to; see meters.
func (e *exchange) count() {
	if e.result.counted || e.external {
		return
	}
	e.result.counted = true
	r, status := e.server.routes.Load().byKey[e.call.target], e.result.status
	switch f := e.result.failure; {
	case e.instance != nil:
		e.instance.meter.answered(e.outcome(), e.result.latency)
	case f == nil || e.response != nil || e.from != "" || f.kind == denied || r == nil:
		return
	case e.in.Context().Err() != nil:
		status = statusCanceled
		e.server.meters.countUnanswered(r, telemetry.Canceled)
	case e.body.failed():
		status = f.status()
		e.server.meters.countUnanswered(r, telemetry.ClientError)
	default:
		status = f.status()
		e.server.meters.countUnanswered(r, telemetry.Error)
	}
	if r != nil && r.AccessLog {
		e.logAccess(r, status)
	}
}

// outcome classifies the response of a local instance. A client that leaves during it does not change the outcome.
func (e *exchange) outcome() telemetry.Outcome {
	switch status := e.result.status; {
	case status >= http.StatusInternalServerError, e.relay.broken && e.in.Context().Err() == nil && !e.body.failed():
		return telemetry.Error
	case status >= http.StatusBadRequest:
		return telemetry.ClientError
	}
	switch e.grpcStatus() {
	case "", "0":
		return telemetry.OK
	case "1":
		return telemetry.Canceled
	case "2", "4", "12", "13", "14", "15": // UNKNOWN, DEADLINE_EXCEEDED, UNIMPLEMENTED, INTERNAL, UNAVAILABLE, DATA_LOSS
		return telemetry.Error
	default:
		return telemetry.ClientError
	}
}

// grpcStatus returns the status of a gRPC call that a local instance has answered, or "".
func (e *exchange) grpcStatus() string {
	const name = "Grpc-Status"
	res := e.response
	if t := res.Header["Content-Type"]; len(t) == 0 || !strings.HasPrefix(t[0], "application/grpc") {
		return ""
	}
	status := res.Header[name] // of a response without messages
	if len(status) == 0 && e.relay.eof {
		status = res.Trailer[name]
	}
	if len(status) == 0 {
		return ""
	}
	return status[0]
}
