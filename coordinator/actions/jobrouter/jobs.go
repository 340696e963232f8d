// Package jobrouter is the coordinator's side of the job endpoint. It authenticates the requests that
// agents forward for GitHub Actions jobs, and passes them to the handlers of other packages.
package jobrouter

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	catchUpTimeout = 10 * time.Second
	// requestTimeout bounds one request with its transfer.
	requestTimeout = time.Hour
	// drainTimeout bounds reading the rest of a refused upload.
	drainTimeout = 10 * time.Second
)

// Config configures a Mux.
type Config struct {
	View func() *state.View
	// Ready returns why the coordinator cannot serve yet, or nil.
	Ready func() error
	// CatchUp waits until the state here has everything that the leader has committed.
	CatchUp func(context.Context) error
	// Agent authenticates a request on the node port.
	Agent func(*http.Request) (ci.AgentID, error)
	Log   *slog.Logger
}

// Job is the live attempt in whose name a request is made.
type Job struct {
	Run     *ci.Run
	Step    *ci.Step // Actions is set
	Attempt *ci.Attempt
	// Token authenticates the job to its agent. Only the agent can verify it.
	Token string
}

// HandlerFunc serves a job's request. It returns an error only before it has written a response.
type HandlerFunc func(w http.ResponseWriter, r *http.Request, job Job) error

// Mux routes the requests of jobs.
type Mux struct {
	cfg    Config
	routes *http.ServeMux
}

// New returns a Mux without routes.
func New(cfg Config) *Mux { return &Mux{cfg: cfg, routes: http.NewServeMux()} }

// Handler returns the pattern and the handler for the node port.
func (m *Mux) Handler() (string, http.Handler) {
	return jobendpoint.Prefix + "/", http.StripPrefix(jobendpoint.Prefix, m.routes)
}

// Handle adds a route, with a pattern of http.ServeMux. A follower may serve it for a moment
// after the attempt has ended.
func (m *Mux) Handle(pattern string, h HandlerFunc) { m.handle(pattern, false, h) }

// HandleConfirmed adds a route that is served only after the leader has confirmed the state.
func (m *Mux) HandleConfirmed(pattern string, h HandlerFunc) { m.handle(pattern, true, h) }

func (m *Mux) handle(pattern string, confirm bool, h HandlerFunc) {
	m.routes.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		setDeadline(w, requestTimeout)
		job, err := m.authenticate(r, confirm)
		if err == nil {
			err = h(w, r, job)
		}
		if err == nil {
			return
		}
		if ci.KindOf(err) == ci.Internal && r.Context().Err() == nil {
			m.cfg.Log.WarnContext(r.Context(), "cannot serve a job's request", "method", r.Method, "path", r.URL.Path, "error", err)
		}
		if job.Run != nil {
			// Clients report a broken connection instead of a response that arrives while they send.
			setDeadline(w, drainTimeout)
			_, _ = io.Copy(io.Discard, r.Body) // the response follows in any case
			setDeadline(w, drainTimeout)
		}
		// Twirp clients read code and msg, and GitHub's other clients message.
		kind := ci.KindOf(err)
		WriteJSON(w, statusOf(kind), map[string]string{"code": kind.String(), "msg": err.Error(), "message": err.Error()})
	})
}

func (m *Mux) authenticate(r *http.Request, confirm bool) (Job, error) {
	if err := m.cfg.Ready(); err != nil {
		return Job{}, err
	}
	agent, err := m.cfg.Agent(r)
	if err != nil {
		return Job{}, err
	}
	// A follower may not have the assignment yet.
	if job, err := find(m.cfg.View(), agent, r.Header); err == nil && !confirm {
		return job, nil
	}
	ctx, cancel := context.WithTimeout(r.Context(), catchUpTimeout)
	defer cancel()
	if err := m.cfg.CatchUp(ctx); err != nil {
		return Job{}, ci.Errorf(ci.Unavailable, "this coordinator cannot confirm its state with the leader; try again: %w", err)
	}
	return find(m.cfg.View(), agent, r.Header)
}

func find(v *state.View, agentID ci.AgentID, h http.Header) (Job, error) {
	id, agent := ci.AttemptID(h.Get(jobendpoint.HeaderAttempt)), v.Agent(agentID)
	if agent == nil || agent.State == ci.AgentGone {
		return Job{}, ci.Errorf(ci.Forbidden, "agent %s is not a member of the cluster", agentID)
	}
	for _, ref := range v.AttemptsOf(agentID) {
		if ref.Attempt != id {
			continue
		}
		run := v.Run(ref.Run)
		if step := run.Workflow.Step(ref.Step); step.Actions != nil {
			return Job{Run: run, Step: step, Attempt: run.Step(ref.Step).Attempt(id), Token: h.Get(jobendpoint.HeaderToken)}, nil
		}
	}
	return Job{}, ci.Errorf(ci.Forbidden, "attempt %q is not a running GitHub Actions job on agent %s", id, agent.Name)
}

func statusOf(kind ci.Kind) int {
	switch kind {
	case ci.Invalid, ci.Unsupported:
		return http.StatusBadRequest
	case ci.NotFound:
		return http.StatusNotFound
	case ci.Conflict:
		return http.StatusConflict
	case ci.Unauthenticated:
		return http.StatusUnauthorized
	case ci.Forbidden, ci.Exhausted: // clients would retry a 429, and a quota does not pass by itself
		return http.StatusForbidden
	case ci.Unavailable:
		return http.StatusServiceUnavailable
	default:
		return http.StatusInternalServerError
	}
}

// WriteJSON sends a JSON response.
func WriteJSON(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body) // the client may be gone
}

func setDeadline(w http.ResponseWriter, after time.Duration) {
	control, at := http.NewResponseController(w), time.Now().Add(after)
	// A writer without deadlines has none to set.
	_ = control.SetReadDeadline(at)
	_ = control.SetWriteDeadline(at)
}
