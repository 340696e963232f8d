// Package mirror is the cluster's pull-through cache of public images. It also resolves tags at other registries
// for the coordinator. DESIGN.md describes the rule for access, the layout of the bucket and shared downloads.
package mirror

import (
	"context"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/metric"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

// Config is what a Mirror needs.
type Config struct {
	Bucket objectstore.Bucket
	// Prefix precedes every key, and ends with a slash.
	Prefix   string
	Settings func() state.ImageMirror
	// Open decrypts a registry's password.
	Open func(ctx context.Context, tenant ci.TenantID, purpose string, s ci.Sealed) ([]byte, error)
	// Admit returns an error unless a request comes from an agent, and this coordinator can serve it.
	Admit func(*http.Request) error
	// Leader returns the URL at which Peers reaches the leader. It is empty on the leader, and if there is none.
	Leader func() string
	Peers  http.RoundTripper
	// Offline limits connections to loopback and private IP addresses, and resolves no names.
	Offline bool
	Metrics *metric.Set
	Log     *slog.Logger
}

// Mirror is one coordinator's part of the mirror.
type Mirror struct {
	cfg      Config
	now      func() time.Time
	requests metric.Counter
	tasks    atomic.Pointer[lifecycle.Tasks] // set by Run
	buffers  *semaphore.Weighted             // in bytes
	changed  chan struct{}
	space    space

	completing sync.Map // the manifests for which complete runs

	mu        sync.Mutex
	origins   map[string]*origin   // by name
	downloads map[string]*download // by directory
}

// New returns a mirror. It downloads only while Run runs.
func New(cfg Config) *Mirror {
	m := &Mirror{
		cfg: cfg, now: time.Now, buffers: semaphore.NewWeighted(maxBuffered), changed: make(chan struct{}, 1),
		origins: map[string]*origin{}, downloads: map[string]*download{}, space: space{reserved: map[string]int64{}},
		requests: cfg.Metrics.Counter("slipway_mirror_requests_total", "Requests to the image mirror, by result.", "result"),
	}
	for _, result := range []string{"ok", "stale", "refused", "error"} {
		m.requests.Begin(result)
	}
	return m
}

// Run owns the downloads, which outlive the requests that start them.
func (m *Mirror) Run(ctx context.Context) error {
	tasks := lifecycle.NewTasks(ctx)
	m.tasks.Store(tasks)
	err := tasks.Run(ctx)
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, o := range m.origins {
		o.transport.CloseIdleConnections()
	}
	return err
}

// source is a mirrored registry, with its client.
type source struct {
	*origin
	settings state.MirroredRegistry
}

// content returns the content that an object has according to d.
func (s source) content(of object, d descriptor) content {
	of.Version = d.Digest
	return content{object: of, Size: d.Size, Endpoint: s.endpoint}
}

// source returns ci.NotFound unless a registry is mirrored.
func (m *Mirror) source(name string) (source, error) {
	settings := m.cfg.Settings()
	r, listed := settings.Registry(name)
	if !listed || !settings.Enabled {
		return source{}, ci.Errorf(ci.NotFound, "the registry is not mirrored")
	}
	return source{origin: m.originOf(r), settings: r}, nil
}

func (m *Mirror) originOf(r state.MirroredRegistry) *origin {
	m.mu.Lock()
	defer m.mu.Unlock()
	o := m.origins[r.Name]
	if o == nil || o.endpoint != r.Endpoint() || o.caCert != r.CACert {
		o = m.newOrigin(r, m.listedTransport(r.CACert))
		m.origins[r.Name] = o
	}
	return o
}
