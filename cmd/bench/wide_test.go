package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestWorstRatioIsFirst(t *testing.T) {
	t.Parallel()
	var rows []*wideRow
	for _, c := range []struct {
		op             operation
		usual, tenfold cost
	}{
		{op: operation{name: "linear", linear: true}, usual: cost{CPU: 1}, tenfold: cost{CPU: 20}},
		{op: operation{name: "constant"}, usual: cost{CPU: 1}, tenfold: cost{CPU: 3}},
		{op: operation{name: "compared"}, usual: cost{CPU: 1, Plain: 1}, tenfold: cost{CPU: 10, Plain: 2}},
	} {
		w := &wideRound{rows: &rows}
		w.record(c.op, c.usual)
		w.record(c.op, c.tenfold)
	}
	var table strings.Builder
	err := printWide(&table, rows, false)
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(table.String(), "\n")
	for i, want := range []string{"compared 0 5.0x", "constant 0 3.0x", "linear 0 2.0x"} {
		if got := strings.Join(strings.Fields(lines[i+1])[:3], " "); got != want {
			t.Errorf("row %d begins with %q, want %q", i+1, got, want)
		}
	}
}

func TestProxyCountsBothDirections(t *testing.T) {
	t.Parallel()
	bucket := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "four") }))
	defer bucket.Close()
	var c counts
	proxy := c.countingProxy(bucket.Listener.Addr().String())
	proxy.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodPut, "/bench/key", strings.NewReader("one")))
	proxy.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodHead, "/bench", nil))
	if c.requests.Load() != 1 || c.bucketBytes.Load() != 7 {
		t.Errorf("%d requests with %d bytes", c.requests.Load(), c.bucketBytes.Load())
	}
}
