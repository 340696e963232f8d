// Package otlp has what the exporters of traces and logs share: the address of a receiver
// of the OpenTelemetry protocol over HTTP, and the client that posts to it.
package otlp

import (
	"net/url"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Receiver is an OTLP/HTTP server. Without an Endpoint, nothing is exported.
type Receiver struct {
	Endpoint string // without the path of a signal
	Headers  map[string]string
}

// Check validates the settings otlp.endpoint and otlp.headers. Its errors quote no value, which may be a credential.
func (r Receiver) Check() error {
	if r.Endpoint == "" && len(r.Headers) == 0 {
		return nil
	}
	invalid := func(why string) error {
		return ci.FieldErrorf(ci.Invalid, "otlp.endpoint", "invalid OTLP endpoint: %s", why)
	}
	u, err := url.Parse(r.Endpoint)
	switch {
	case err != nil, u.Scheme != "http" && u.Scheme != "https", u.Hostname() == "":
		return invalid("use the URL of an OTLP/HTTP receiver, such as http://collector.internal:4318")
	case u.User != nil || u.RawQuery != "" || u.Fragment != "":
		return invalid("it cannot have credentials, a query or a fragment; put credentials into otlp.headers")
	case strings.HasSuffix(u.Path, "/v1/traces") || strings.HasSuffix(u.Path, "/v1/logs"):
		return invalid("leave out /v1/traces or /v1/logs, which Slipway appends")
	}
	for name, value := range r.Headers {
		if !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value) {
			return ci.FieldErrorf(ci.Invalid, "otlp.headers", "invalid header %q in otlp.headers: its name or value has a character that HTTP forbids", name)
		}
	}
	return nil
}

// URL returns the address for a signal, which is "traces" or "logs".
func (r Receiver) URL(signal string) string {
	return strings.TrimRight(r.Endpoint, "/") + "/v1/" + signal
}

// Text replaces invalid UTF-8, for which a whole batch could not be encoded.
func Text(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }
