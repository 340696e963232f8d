package toolserver

import (
	"bufio"
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/agent/runs/toolclient"
	"github.com/slipway-ci/slipway/agent/runs/toolstore"
	"github.com/slipway-ci/slipway/shared/runs/caches"
	"github.com/slipway-ci/slipway/shared/runs/stepenv"
)

// observedKey finds the conditions that the step has reported for a request's connection.
type observedKey struct{}

// serveHTTP returns after the last request. It has no timeouts, because Nx fails on a closed connection.
func (s *Server) serveHTTP(ctx context.Context, l net.Listener) {
	server := &http.Server{
		Handler: http.HandlerFunc(s.route), MaxHeaderBytes: toolclient.MaxObserved,
		BaseContext: func(net.Listener) context.Context { return ctx },
		ConnContext: func(ctx context.Context, _ net.Conn) context.Context {
			return context.WithValue(ctx, observedKey{}, stepenv.Parts{})
		},
	}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	_ = server.Serve(l) // the tools see a failure
	s.requests.Lock()   // permanently
}

// route serves /TOKEN/TOOL/NAME.
func (s *Server) route(w http.ResponseWriter, r *http.Request) {
	if !s.requests.TryRLock() {
		http.Error(w, "the step has ended", http.StatusServiceUnavailable)
		return
	}
	defer s.requests.RUnlock()
	observed, _ := r.Context().Value(observedKey{}).(stepenv.Parts)
	_ = json.Unmarshal([]byte(r.Header.Get(toolclient.ObservedHeader)), &observed) // only the first request has it
	token, rest, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	tool, name, _ := strings.Cut(rest, "/")
	switch {
	case subtle.ConstantTimeCompare([]byte(token), []byte(s.cfg.Token)) != 1:
		http.Error(w, "this address is not of this step's tool cache", http.StatusUnauthorized)
	case s.sessions[tool] == nil || adapters[tool] == nil:
		http.Error(w, "the step's tool_cache does not have this tool", http.StatusNotFound)
	default:
		adapters[tool](s.newExchange(w, r, tool, name, observed))
	}
}

func (s *Server) newExchange(w http.ResponseWriter, r *http.Request, tool, name string, observed stepenv.Parts) exchange {
	x := exchange{w: w, r: r, cache: s.sessions[tool], name: name, compiled: caches.KeyCoversToolchain(tool)}
	prefix := ""
	if x.compiled {
		prefix = stepenv.SecretPrefix
	}
	x.under = newConditions(s.attempt.Load(), observed, prefix)
	return x
}

// exchange is a request for an entry.
type exchange struct {
	w     http.ResponseWriter
	r     *http.Request
	cache *cache
	name  string
	under *conditions
	// compiled marks a compiler's output. Secrets are its only conditions: a Rust macro can read one that the key omits.
	compiled bool
}

func (x exchange) key() toolstore.Key { return sha256.Sum256([]byte(x.name)) }

// serve handles GET, HEAD and PUT. The entry also stores the named headers.
func (x exchange) serve(headers ...string) {
	switch x.r.Method {
	case http.MethodGet, http.MethodHead:
		x.get(headers)
	case http.MethodPut:
		err := x.put(headers)
		if errors.Is(err, toolstore.ErrLimit) {
			http.Error(x.w, err.Error(), http.StatusRequestEntityTooLarge)
			return
		}
		x.discard()
	default:
		http.Error(x.w, "use GET, HEAD or PUT", http.StatusMethodNotAllowed)
	}
}

// discard lets an upload succeed, even if it was not stored. The step's log has the cause.
func (x exchange) discard() { _, _ = io.Copy(io.Discard, x.r.Body) }

// put stores a line for each header, and then the body.
func (x exchange) put(headers []string) error {
	var lines strings.Builder
	for _, name := range headers {
		lines.WriteString(x.r.Header.Get(name) + "\n")
	}
	size := x.r.ContentLength
	if size >= 0 {
		size = min(size, toolstore.MaxEntry+1) + int64(lines.Len())
	}
	content := io.MultiReader(strings.NewReader(lines.String()), x.r.Body)
	if x.compiled && !x.under.mayHaveSecrets() {
		return x.cache.Put(x.key(), content, size, nil)
	}
	return x.cache.putResult(x.under, x.key(), content, size, nil)
}

// find counts the request. Any step can read what a compiler has produced without secrets.
func (x exchange) find() (toolstore.Entry, bool) {
	if x.compiled && !x.under.mayHaveSecrets() {
		return x.cache.Get(x.r.Context(), x.key())
	}
	e, ok := x.cache.findResult(x.r.Context(), x.under, x.key())
	if !ok && x.compiled {
		return x.cache.Get(x.r.Context(), x.key())
	}
	x.cache.Count(e, ok)
	return e, ok
}

func (x exchange) get(headers []string) {
	e, ok := x.find()
	if !ok {
		x.cache.explainMiss(x.r.Context(), x.under, x.key())
		x.w.WriteHeader(http.StatusNotFound)
		return
	}
	content, err := e.Open()
	if err != nil {
		x.w.WriteHeader(http.StatusNotFound)
		return
	}
	defer content.Close()
	body := bufio.NewReader(content)
	for _, name := range headers {
		line, _ := body.ReadString('\n') // put has written it
		e.Size -= int64(len(line))
		if len(line) > 1 {
			x.w.Header().Set(name, strings.TrimSuffix(line, "\n"))
		}
	}
	x.w.Header().Set("Content-Type", "application/octet-stream")
	x.w.Header().Set("Content-Length", strconv.FormatInt(e.Size, 10))
	if x.r.Method == http.MethodGet {
		_, _ = io.Copy(x.w, body) // the tool sees a short body
	}
}
