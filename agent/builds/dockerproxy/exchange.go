package dockerproxy

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"slices"
	"sync"
)

// exchange is what the proxy does during and after the response to one request.
type exchange struct {
	// progress, if set, reads the messages of the response.
	progress *progress
	// finish, if set, runs after a successful response, before the client sees its end. Its error fails the request.
	finish func(context.Context) error
	// rewrite, if set, replaces the body of a successful response, and excludes the other functions.
	rewrite func(context.Context, []byte) ([]byte, error)
	// platform, if set, is that of a new container whose client has chosen none.
	platform string

	mu       sync.Mutex
	cleanups []func()
	ended    bool
}

type exchangeKey struct{}

func withExchange(r *http.Request) (*http.Request, *exchange) {
	x := &exchange{}
	return r.WithContext(context.WithValue(r.Context(), exchangeKey{}, x)), x
}

func exchangeOf(ctx context.Context) *exchange {
	x, _ := ctx.Value(exchangeKey{}).(*exchange)
	return x
}

// onEnd runs cleanup when the exchange ends, or immediately if it has.
func (x *exchange) onEnd(cleanup func()) {
	x.mu.Lock()
	ended := x.ended
	if !ended {
		x.cleanups = append(x.cleanups, cleanup)
	}
	x.mu.Unlock()
	if ended {
		cleanup()
	}
}

func (x *exchange) end() {
	x.mu.Lock()
	cleanups := x.cleanups
	x.cleanups = nil
	x.ended = true
	x.mu.Unlock()
	for _, cleanup := range slices.Backward(cleanups) {
		cleanup()
	}
}

// follow applies the request's exchange to the engine's response.
func (p *Proxy) follow(res *http.Response) error {
	ctx := res.Request.Context()
	x := exchangeOf(ctx)
	if x == nil {
		return nil
	}
	if res.StatusCode/100 != 2 {
		x.fail()
		return nil
	}
	if x.rewrite != nil {
		body, err := p.readResponse(res)
		if err != nil {
			return err
		}
		body, err = x.rewrite(ctx, body)
		setBody(res, body)
		return asRefusal(err)
	}
	if x.progress != nil {
		res.Body = x.progress.reading(res.Body)
	}
	if x.finish == nil {
		return nil
	}
	if res.ContentLength < 0 {
		res.Body = &finisher{ReadCloser: res.Body, finish: func() error { return x.finish(ctx) }}
		return nil
	}
	// The client does not wait for the end of a body whose length it knows.
	body, err := p.readResponse(res)
	if err != nil {
		return err
	}
	setBody(res, body)
	return asRefusal(x.finish(ctx))
}

// fail notes that the request has changed nothing.
func (x *exchange) fail() {
	if x.progress != nil {
		x.progress.failed = true
	}
}

// asRefusal keeps an error of the proxy from being taken for an unreachable engine.
func asRefusal(err error) error {
	_, isRefusal := asEngineError(err)
	if err == nil || isRefusal {
		return err
	}
	return &engineError{http.StatusInternalServerError, err.Error()}
}

// errorMessage is how the engine reports a failure in a stream of progress messages.
func errorMessage(err error) []byte {
	message, _ := json.Marshal(map[string]any{"error": err.Error(), "errorDetail": map[string]string{"message": err.Error()}}) // strings always encode
	return append(message, '\r', '\n')
}

// finisher calls finish at the end of a stream of progress messages, and appends its error.
type finisher struct {
	io.ReadCloser
	finish func() error
	rest   io.Reader // nil until the end
}

// Read implements io.Reader.
func (f *finisher) Read(b []byte) (int, error) {
	if f.rest != nil {
		return f.rest.Read(b)
	}
	n, err := f.ReadCloser.Read(b)
	if !errors.Is(err, io.EOF) {
		return n, err
	}
	var rest []byte
	err = f.finish()
	if err != nil {
		rest = errorMessage(err)
	}
	f.rest = bytes.NewReader(rest)
	return n, nil
}
