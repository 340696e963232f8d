// Package diagnostics collects what a node contributes to `slipway doctor --bundle`.
//
// A Report is meant to leave the operator's organization, so the node removes secrets before it sends one. Settings
// and log attributes pass allow-lists, and goroutines have no arguments. Only then is the remaining free text, such as
// that of errors, searched for anything that may be a secret.
package diagnostics

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"runtime/pprof"
	"strings"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/version"
)

const (
	// PartTimeout is how long Collect waits for a part, which may need a lock that a hung goroutine holds.
	PartTimeout = 6 * time.Second
	// maxPart is the most bytes of one part.
	maxPart = 2 << 20
)

// Report has the text of each of a node's files. A part that could not be collected is empty, and Problems has the cause.
type Report struct {
	Version    string
	Settings   string // JSON
	Status     string // JSON
	Log        string
	Metrics    string // Prometheus's text format
	Goroutines string
	Problems   []string
}

// Sources are the parts that a coordinator and an agent get differently.
type Sources struct {
	// Status returns a value to encode as JSON. It must have nothing that a step has written.
	Status  func(context.Context) (any, error)
	Metrics http.Handler
}

// Recorder keeps a node's settings and recent log. It is safe for concurrent use.
type Recorder struct {
	settings map[string]any
	log      recentLog

	mu      sync.Mutex
	secrets []string
}

// New returns a recorder, and a logger that writes both to it and to log.
func New(settings Settings, log *slog.Logger) (*Recorder, *slog.Logger) {
	r := &Recorder{settings: settings.values}
	r.Hide(settings.secrets...)
	return r, slog.New(slog.NewMultiHandler(log.Handler(), logHandler{log: &r.log}))
}

// Hide removes the values from all later reports, also where they were logged earlier.
func (r *Recorder) Hide(secrets ...string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.secrets = addSecrets(r.secrets, secrets)
}

// Redact is the package's Redact, and also removes this node's secrets.
func (r *Recorder) Redact(text string) string {
	r.mu.Lock()
	secrets := r.secrets
	r.mu.Unlock()
	for _, secret := range secrets {
		text = strings.ReplaceAll(text, secret, omitted)
	}
	return Redact(text)
}

// Collect returns the node's report within PartTimeout.
func (r *Recorder) Collect(ctx context.Context, from Sources) Report {
	ctx, cancel := context.WithTimeout(ctx, PartTimeout)
	defer cancel()
	report := Report{Version: version.String()}
	parts := []part{
		start("goroutines", &report.Goroutines, goroutines),
		start("log", &report.Log, func() (string, error) { return r.log.text(r.Redact), nil }),
		start("settings", &report.Settings, func() (string, error) { return r.encode(r.settings) }),
		start("metrics", &report.Metrics, func() (string, error) { return scrape(ctx, from.Metrics) }),
		start("status", &report.Status, func() (string, error) {
			status, err := from.Status(ctx)
			if err != nil {
				return "", err
			}
			return r.encode(status)
		}),
	}
	for _, p := range parts {
		err := p.await(ctx)
		if err != nil {
			report.Problems = append(report.Problems, p.name+": "+r.Redact(err.Error()))
		}
	}
	return report
}

// part is a field of a Report that is being collected.
type part struct {
	name string
	into *string
	done chan result // capacity 1
}

type result struct {
	text string
	err  error
}

func start(name string, into *string, collect func() (string, error)) part {
	p := part{name, into, make(chan result, 1)}
	lifecycle.Detach(func() {
		defer func() {
			// The node may be in a state that its status does not expect, and must survive being examined.
			cause := recover()
			if cause != nil {
				p.done <- result{err: fmt.Errorf("panic: %v", cause)}
			}
		}()
		text, err := collect()
		p.done <- result{text, err}
	})
	return p
}

func (p part) await(ctx context.Context) error {
	var got result
	select {
	case got = <-p.done:
	case <-ctx.Done():
		if len(p.done) == 0 { // otherwise an earlier part has used up the time
			return fmt.Errorf("no result within %s", PartTimeout)
		}
		got = <-p.done
	}
	if len(got.text) > maxPart {
		got.text = got.text[:strings.LastIndexByte(got.text[:maxPart], '\n')+1]
		got.err = fmt.Errorf("cut after %d MiB", maxPart>>20)
	}
	*p.into = strings.ToValidUTF8(got.text, "?")
	return got.err
}

// goroutines groups equal stacks. Unlike the format of a panic, this one has no arguments of calls.
func goroutines() (string, error) {
	var text strings.Builder
	err := pprof.Lookup("goroutine").WriteTo(&text, 1)
	return text.String(), err
}

// encode returns a value as indented JSON, with each string redacted.
func (r *Recorder) encode(value any) (string, error) {
	raw, err := json.Marshal(value)
	if err != nil {
		return "", err
	}
	var tree any
	decoder := json.NewDecoder(bytes.NewReader(raw))
	decoder.UseNumber()
	err = decoder.Decode(&tree)
	if err != nil {
		return "", err
	}
	raw, err = json.MarshalIndent(r.redactTree(tree), "", "  ")
	return string(raw) + "\n", err
}

func (r *Recorder) redactTree(tree any) any {
	switch node := tree.(type) {
	case string:
		return r.Redact(node)
	case []any:
		for i, child := range node {
			node[i] = r.redactTree(child)
		}
	case map[string]any:
		for key, child := range node {
			node[key] = r.redactTree(child)
		}
	}
	return tree
}

func scrape(ctx context.Context, metrics http.Handler) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "/metrics", nil)
	if err != nil {
		return "", err
	}
	res := &response{header: http.Header{}, code: http.StatusOK}
	metrics.ServeHTTP(res, req)
	if res.code != http.StatusOK {
		return "", fmt.Errorf("status %d: %s", res.code, res.String())
	}
	return res.String(), nil
}

// response is an http.ResponseWriter in memory.
type response struct {
	strings.Builder
	header http.Header
	code   int
}

func (r *response) Header() http.Header  { return r.header }
func (r *response) WriteHeader(code int) { r.code = code }
