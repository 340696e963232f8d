package otlp

import (
	"strings"
	"testing"
)

func TestCheck(t *testing.T) {
	for name, tt := range map[string]struct {
		receiver Receiver
		want     string // empty if it is valid
	}{
		"off":                 {Receiver{}, ""},
		"with a path":         {Receiver{Endpoint: "https://otel.test/otlp/"}, ""},
		"no scheme":           {Receiver{Endpoint: "otel.test:4317"}, "such as http://"},
		"a signal's path":     {Receiver{Endpoint: "http://otel.test/v1/traces"}, "leave out"},
		"credentials":         {Receiver{Endpoint: "http://ann:hunter2@otel.test"}, "otlp.headers"},
		"only headers":        {Receiver{Headers: map[string]string{"key": "hunter2"}}, "such as http://"},
		"a header with lines": {Receiver{Endpoint: "http://otel.test", Headers: map[string]string{"key": "hunter2\n"}}, `header "key"`},
	} {
		got := ""
		if err := tt.receiver.Check(); err != nil {
			got = err.Error()
		}
		if (got == "") != (tt.want == "") || !strings.Contains(got, tt.want) || strings.Contains(got, "hunter2") {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}
