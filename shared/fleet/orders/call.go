package orders

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"

	"github.com/slipway-ci/slipway/shared/ci"
)

// The size limits of a call, in bytes.
const (
	maxRequest  = 4 << 20
	maxResponse = 64 << 20
)

// unknownCallError is the answer of a coordinator that does not know the call, or the agent.
type unknownCallError string

func (e unknownCallError) Error() string { return string(e) }

func isUnknownCall(err error) bool {
	_, unknown := errors.AsType[unknownCallError](err)
	return unknown
}

// Call is one kind of request from an agent to a coordinator.
type Call[Request, Response any] struct{ path string }

// Ask delivers a call to a coordinator, as Post does. Callers use it through Call.Do.
type Ask func(ctx context.Context, path string, request, response any) error

// Path returns the call's path on the node port.
func (c Call[Request, Response]) Path() string { return c.path }

// Do makes the call.
func (c Call[Request, Response]) Do(ctx context.Context, ask Ask, request Request) (Response, error) {
	var response Response
	err := ask(ctx, c.path, request, &response)
	return response, err
}

// Post sends a request to the URL of a call, and decodes the response. Any refusal is ci.Unavailable, because the
// coordinator may only lag behind the leader.
func Post(ctx context.Context, client *http.Client, url string, request, response any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	res, err := client.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	body, err = io.ReadAll(io.LimitReader(res.Body, maxResponse))
	if err != nil {
		return err
	}
	if res.StatusCode == http.StatusOK {
		return json.Unmarshal(body, response)
	}
	text := ci.Cut(string(bytes.TrimSpace(body)), 300)
	if res.StatusCode == http.StatusForbidden || res.StatusCode == http.StatusNotFound {
		return ci.Errorf(ci.Unavailable, "%w", unknownCallError(text))
	}
	return ci.Errorf(ci.Unavailable, "%s", text)
}

// Mount serves the call on the node port. agentOf authenticates the caller.
func (c Call[Request, Response]) Mount(
	mux *http.ServeMux, agentOf func(*http.Request) (ci.AgentID, error), serve func(context.Context, ci.AgentID, Request) (Response, error),
) {
	mux.HandleFunc("POST "+c.path, func(w http.ResponseWriter, r *http.Request) {
		agent, err := agentOf(r)
		if err != nil {
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}
		c.Serve(w, r, func(ctx context.Context, request Request) (Response, error) { return serve(ctx, agent, request) })
	})
}

// Serve answers one request of an authenticated caller.
func (c Call[Request, Response]) Serve(w http.ResponseWriter, r *http.Request, serve func(context.Context, Request) (Response, error)) {
	var request Request
	err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxRequest)).Decode(&request)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	response, err := serve(r.Context(), request)
	switch {
	case isUnknownCall(err): // of the coordinator behind a relay
		http.Error(w, err.Error(), http.StatusNotFound)
	case err != nil:
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	default:
		_ = json.NewEncoder(w).Encode(response) // the agent asks again
	}
}
