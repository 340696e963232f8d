package session

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// askTimeout includes the time in which a coordinator waits for other agents.
const askTimeout = time.Minute

// Ask posts a request in JSON to an internal path of the node port, and decodes the response. It waits for a
// coordinator. The error is ci.Unsupported if that does not know the path.
func (s *Session) Ask(ctx context.Context, path string, request, response any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	conn, err := s.awaitConnection(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+conn.addr+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	res, err := conn.http.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	body, err = io.ReadAll(io.LimitReader(res.Body, maxMessage))
	switch {
	case err != nil:
		return err
	case res.StatusCode == http.StatusOK:
		return json.Unmarshal(body, response)
	case res.StatusCode == http.StatusNotFound:
		return ci.Errorf(ci.Unsupported, "coordinator %s is older than this agent", conn.addr)
	}
	return ci.Errorf(ci.Unavailable, "%s", ci.Cut(string(bytes.TrimSpace(body)), 300))
}
