package session

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/testsplit"
)

// splitTimeout includes the time in which a coordinator reads the reports of earlier runs.
const splitTimeout = 2 * time.Minute

// SplitTests returns the answer to an attempt's encoded testsplit.Request. It waits for a
// coordinator. After an error, the caller should repeat it.
func (s *Session) SplitTests(ctx context.Context, attempt ci.AttemptID, request []byte) (answer testsplit.Answer, _ error) {
	conn, err := s.awaitConnection(ctx)
	if err != nil {
		return answer, err
	}
	ctx, cancel := context.WithTimeout(ctx, splitTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+conn.addr+testsplit.Path, bytes.NewReader(request))
	if err != nil {
		return answer, err
	}
	req.Header.Set(testsplit.HeaderAttempt, string(attempt))
	res, err := conn.http.Do(req)
	if err != nil {
		return answer, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(io.LimitReader(res.Body, maxMessage))
	switch {
	case err != nil:
		return answer, err
	case res.StatusCode == http.StatusOK:
		err = json.Unmarshal(body, &answer)
		return answer, err
	case res.StatusCode >= http.StatusInternalServerError:
		return answer, ci.Errorf(ci.Unavailable, "coordinator %s answered %s: %s", conn.addr, res.Status, ci.Cut(string(body), 300))
	}
	answer.Error = "coordinator " + conn.addr + " refuses to split tests (" + res.Status + "): " + ci.Cut(string(bytes.TrimSpace(body)), 300)
	return answer, nil
}
