// Package stepapi serves each running step a small HTTP API on a socket of its
// own: what it is, and a way to report outputs and progress. The socket lies
// in a folder that is mounted into the step.
package stepapi

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/connquota"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
)

// SocketName is the socket's name in its folder.
const SocketName = "api.sock"

const (
	// maxConns is how many connections a step may have open to its API.
	maxConns = 100
	// callTime bounds how long a call may take to arrive, and the wait for the next one.
	callTime = 30 * time.Second
)

// Step is what GET /v1/step tells.
type Step struct {
	Tenant    ci.TenantID  `json:"tenant"`
	Run       ci.RunID     `json:"run"`
	Workflow  string       `json:"workflow"`
	Step      string       `json:"step"`
	Attempt   ci.AttemptID `json:"attempt"`
	Number    int          `json:"number"`
	Fence     uint64       `json:"fence"`
	LogPath   string       `json:"log_path"`
	ReportDir string       `json:"report_dir"`
}

// Grant opens the API for one attempt.
type Grant struct {
	Step      Step
	Token     string // the bearer token of the attempt
	ReportDir string // on the host; what the step reports is written there
}

// Server owns the sockets of a host's steps.
type Server struct {
	dir   string
	log   *slog.Logger
	tasks *lifecycle.Tasks

	mu   sync.Mutex
	open map[ci.AttemptID]*door
}

// door is one attempt's socket and what counts there.
type door struct {
	grant  atomic.Pointer[Grant]
	server *http.Server
}

// New returns a server whose sockets lie in folders below dir (whose path must
// leave room for some 30 bytes of the 108 that a socket's path may have).
func New(dir string, log *slog.Logger) *Server {
	tasks := lifecycle.NewTasks(context.Background()) //nolint:forbidigo // a socket lives until Remove or the end of Run
	return &Server{dir: dir, log: log, tasks: tasks, open: map[ci.AttemptID]*door{}}
}

// Run serves until ctx ends, then closes every socket.
func (s *Server) Run(ctx context.Context) error {
	<-ctx.Done()
	s.mu.Lock()
	for id, d := range s.open {
		d.server.Close()
		delete(s.open, id)
	}
	s.mu.Unlock()
	return s.tasks.Stop()
}

// Folder is where the attempt's socket lies: the same for the same attempt, so
// that an agent that comes back serves the path that the step knows.
func (s *Server) Folder(attempt ci.AttemptID) string {
	sum := sha256.Sum256([]byte(attempt))
	return filepath.Join(s.dir, hex.EncodeToString(sum[:4]))
}

// Add listens for the attempt and returns the folder to mount. Adding again
// keeps the socket; the last grant counts. A socket that another process serves
// is left to it.
func (s *Server) Add(g Grant) (string, error) {
	folder := s.Folder(g.Step.Attempt)
	s.mu.Lock()
	defer s.mu.Unlock()
	if d := s.open[g.Step.Attempt]; d != nil {
		d.grant.Store(&g)
		return folder, nil
	}
	path := filepath.Join(folder, SocketName)
	err := os.Mkdir(folder, 0o755)
	if errors.Is(err, os.ErrExist) {
		if answers(path) {
			s.log.Warn("another process already serves the step API of an attempt; leaving it running", "attempt", g.Step.Attempt, "socket", path)
			return folder, nil
		}
		if err = os.Remove(path); errors.Is(err, os.ErrNotExist) {
			err = nil
		}
	}
	if err != nil {
		return "", fmt.Errorf("cannot create the directory for a step API socket: %w", err)
	}
	l, err := net.Listen("unix", path)
	if err != nil {
		return "", fmt.Errorf("cannot open the step API: %w", err)
	}
	// any user of the image may connect; the token says who it is
	if err := os.Chmod(path, 0o666); err != nil {
		l.Close()
		return "", fmt.Errorf("cannot open the step API: %w", err)
	}
	l = connquota.Listener(l, connquota.Config{
		Most: maxConns, Type: "application/json", Text: `{"error":"the step has too many concurrent requests"}`, Log: s.log,
	})
	d := &door{}
	d.grant.Store(&g)
	d.server = &http.Server{Handler: s.handler(d), ReadTimeout: callTime, IdleTimeout: callTime, MaxHeaderBytes: 16 << 10}
	ok := s.tasks.Go("step API "+string(g.Step.Attempt), func(context.Context) {
		if err := d.server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			s.log.Warn("the step API stopped", "attempt", g.Step.Attempt, "error", err)
		}
	})
	if !ok {
		l.Close()
		return "", errors.New("cannot open the step API: the agent is stopping")
	}
	s.open[g.Step.Attempt] = d
	return folder, nil
}

// Remove closes the attempt's socket; its folder is the caller's to delete.
func (s *Server) Remove(attempt ci.AttemptID) {
	s.mu.Lock()
	d := s.open[attempt]
	delete(s.open, attempt)
	s.mu.Unlock()
	if d != nil {
		d.server.Close()
	}
}

// answers tells whether a process listens on the socket.
func answers(path string) bool {
	c, err := net.DialTimeout("unix", path, time.Second)
	if err != nil {
		return false
	}
	_ = c.Close()
	return true
}

func (s *Server) handler(d *door) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/step", func(w http.ResponseWriter, _ *http.Request) { answer(w, http.StatusOK, d.grant.Load().Step) })
	mux.HandleFunc("POST /v1/outputs", func(w http.ResponseWriter, r *http.Request) { reply(w, saveOutputs(d.grant.Load().ReportDir, r)) })
	mux.HandleFunc("POST /v1/report", func(w http.ResponseWriter, r *http.Request) { reply(w, saveReport(d.grant.Load().ReportDir, r)) })
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		token, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
		if !ok || subtle.ConstantTimeCompare([]byte(token), []byte(d.grant.Load().Token)) != 1 {
			reply(w, ci.Errorf(ci.Unauthenticated, "cannot identify the caller: send Authorization: Bearer $SLIPWAY_TOKEN"))
			return
		}
		r.Body = http.MaxBytesReader(w, r.Body, maxBody)
		mux.ServeHTTP(w, r)
	})
}

// reply answers {} or the error.
func reply(w http.ResponseWriter, err error) {
	if err == nil {
		answer(w, http.StatusOK, struct{}{})
		return
	}
	status := http.StatusInternalServerError
	switch ci.KindOf(err) {
	case ci.Invalid:
		status = http.StatusBadRequest
	case ci.Unauthenticated:
		status = http.StatusUnauthorized
	default: // the agent's own trouble
	}
	answer(w, status, map[string]string{"error": err.Error()})
}

func answer(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v) // the step went away; nobody is left to tell
}
