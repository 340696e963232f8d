package reverseproxy

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"strings"
	"testing"
)

type inbound struct {
	io.Reader
	closed bool
}

func (b *inbound) Close() error {
	b.closed = true
	return nil
}

// firstBytes answers with the first bytes of a request's body, and keeps that body.
type firstBytes struct{ body io.ReadCloser }

func (f *firstBytes) RoundTrip(r *http.Request) (*http.Response, error) {
	f.body = r.Body
	defer r.Body.Close()
	start, err := io.ReadAll(io.LimitReader(r.Body, 3))
	if err != nil {
		return nil, err
	}
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(string(start)))}, nil
}

func TestServeLeavesTheBodyToTheServer(t *testing.T) {
	t.Parallel()
	upload := &inbound{Reader: strings.NewReader("onetwo")}
	backend := &firstBytes{}
	response := httptest.NewRecorder()
	proxy := &httputil.ReverseProxy{Transport: backend, Rewrite: func(*httputil.ProxyRequest) {}}

	Serve(proxy, response, httptest.NewRequest(http.MethodPut, "/", upload))

	if got := response.Body.String(); got != "one" {
		t.Errorf("the backend has read %q", got)
	}
	if upload.closed {
		t.Error("the client's body is closed")
	}
	_, err := backend.body.Read(make([]byte, 1))
	if !errors.Is(err, http.ErrBodyReadAfterClose) {
		t.Errorf("a read after the handler has returned gives %v", err)
	}
}
