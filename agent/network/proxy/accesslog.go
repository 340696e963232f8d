package proxy

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/agent/hosting/metricstore"
	"github.com/slipway-ci/slipway/shared/hosting/telemetry"
	"github.com/slipway-ci/slipway/shared/network/clientaddr"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// maxPendingLines bounds the lines of one service between two flushes.
	maxPendingLines = 5000
	maxLoggedPath   = 1 << 10
	maxLoggedWord   = 255
	// proxyInstance stands for the instance in the line of a request that none has answered.
	proxyInstance, proxyRelease = "proxy", "-"
)

// accessLog holds the lines that are not stored yet, so that a slow disk does not delay requests.
type accessLog struct {
	mu      sync.Mutex
	pending map[telemetry.Series]*pendingLines // by key and tenant
}

type pendingLines struct {
	lines   []service.LogLine
	skipped int
}

func (l *accessLog) add(r *route, line service.LogLine) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.pending == nil {
		l.pending = map[telemetry.Series]*pendingLines{}
	}
	key := telemetry.Series{Key: r.Key, Tenant: r.Tenant}
	p := l.pending[key]
	if p == nil {
		p = &pendingLines{}
		l.pending[key] = p
	}
	if len(p.lines) >= maxPendingLines {
		p.skipped++
		return
	}
	line.At = time.Now()
	p.lines = append(p.lines, line)
}

func (l *accessLog) flush(store metricstore.Store) (err error) {
	l.mu.Lock()
	pending, now := l.pending, time.Now()
	l.pending = nil
	l.mu.Unlock()
	for series, p := range pending {
		if p.skipped > 0 {
			text := fmt.Sprintf("%d requests were not logged: the limit is %d per second and host", p.skipped, maxPendingLines)
			p.lines = append(p.lines, service.LogLine{At: now, Instance: proxyInstance, Release: proxyRelease, Stderr: true, Text: text})
		}
		err = errors.Join(err, store.AppendAccess(series.Key, series.Tenant, p.lines))
	}
	return err
}

// logAccess records the request without its query, path parameters and headers, which can hold credentials.
func (e *exchange) logAccess(r *route, status int) {
	path, _, _ := strings.Cut(e.in.URL.EscapedPath(), ";")
	line := service.LogLine{Instance: proxyInstance, Release: proxyRelease, Text: fmt.Sprintf("%s %s %s %s %d %.1fms",
		e.client(), logWord(e.in.Method, maxLoggedWord), logWord(e.in.Host, maxLoggedWord), logWord(path, maxLoggedPath),
		status, time.Since(e.result.began).Seconds()*1000)}
	if e.instance != nil {
		series, _ := e.instance.describe()
		line.Instance, line.Release = series.Instance, series.Release
		if code := e.grpcStatus(); code != "" {
			line.Text += " grpc-status=" + logWord(code, maxLoggedWord)
		}
	}
	e.server.meters.access.add(r, line)
}

// client returns the calling service, or the last address before the trusted load balancers. A client can forge earlier ones.
func (e *exchange) client() string {
	if !e.call.public() {
		return e.call.caller.String()
	}
	if e.request == nil {
		return "-"
	}
	client := clientaddr.FromHeader(e.request.Header, e.server.settings.TrustedProxies)
	if !client.IsValid() {
		return "-"
	}
	return client.String()
}

// logWord returns a client's text as one field of printable ASCII.
func logWord(text string, limit int) string {
	if len(text) > limit {
		text = text[:limit] + "..."
	}
	if text == "" || strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' || r == '"' }) {
		return strings.ReplaceAll(strconv.QuoteToASCII(text), " ", `\x20`)
	}
	return text
}
