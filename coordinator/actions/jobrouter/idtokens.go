package jobrouter

import (
	"context"
	"net/http"

	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
	"github.com/slipway-ci/slipway/shared/ci"
)

// HandleIDTokens serves core.getIDToken. issue decides whether the job may have a token.
func (m *Mux) HandleIDTokens(issue func(ctx context.Context, r *ci.Run, s *ci.Step, at *ci.Attempt, audience string) (string, error)) {
	m.HandleConfirmed("GET "+jobendpoint.IDTokenPath, func(w http.ResponseWriter, r *http.Request, job Job) error {
		token, err := issue(r.Context(), job.Run, job.Step, job.Attempt, r.URL.Query().Get("audience"))
		if err == nil {
			WriteJSON(w, http.StatusOK, map[string]string{"value": token})
		}
		return err
	})
}
