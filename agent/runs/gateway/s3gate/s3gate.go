// Package s3gate is the S3 endpoint for steps. It verifies signatures against credentials scoped to one attempt's
// prefix, refuses requests outside it, and forwards the rest to the object store with the agent's credentials.
package s3gate

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Upstream is the real store. Do sends req, whose URL path is /<bucket>/<key>
// and which carries no credentials; a refusal by the store is a response, not
// an error.
type Upstream interface {
	Do(ctx context.Context, req *http.Request) (*http.Response, error)
}

// Config configures a Gate.
type Config struct {
	Upstream Upstream
	// Region is what GetBucketLocation returns; default us-east-1. Signatures are accepted for any region.
	Region string
	// OnPut, if set, is called for each object that an attempt writes, with the name relative to its prefix. For a
	// single PUT it runs before the client gets the response, and content is the body if that fits logpath.MaxReport.
	// For copies and multipart uploads it runs afterwards. In all other cases content is nil. OnPut must not block.
	OnPut func(attempt, name string, content []byte)
	// Patience is the retry timeout for an unavailable store. Request bodies are buffered for retries. Zero disables
	// retries.
	Patience time.Duration
	// Spool is the directory for buffered bodies, whose files are unlinked immediately. It defaults to os.TempDir.
	Spool string
	// SpoolLimit is the maximum number of bytes buffered for one attempt at a time. The gate cannot retry a body that
	// does not fit, and asks the client to resend it. The default is 1 GiB.
	SpoolLimit int64
	// Log gets one line per failure of the store and per refusal; nil is silent.
	Log *slog.Logger
	// Now is the clock against which signatures are checked; default time.Now.
	Now func() time.Time
}

// Grant lets one attempt use one prefix.
type Grant struct {
	AttemptID string
	AccessKey string // unique to this attempt
	SecretKey string
	Bucket    string
	Prefix    string // of keys, without slashes at its ends
}

// Gate serves any number of attempts on one listener. It is an http.Handler.
type Gate struct {
	cfg Config
	mu  sync.RWMutex
	// by access key, and by attempt
	keys     map[string]*grant
	attempts map[string]*grant
	needsMD5 atomic.Bool // the store has refused an upload without a checksum
}

// grant is an active Grant. Its lifetime context is canceled when it is removed or replaced.
type grant struct {
	Grant
	lifetime context.Context
	revoke   context.CancelFunc
	lists    chan struct{} // semaphore of size maxLists
	quota    atomic.Int64  // remaining spool bytes
}

// maxLists limits an attempt's concurrent DeleteObjects and CompleteMultipartUpload requests.
const maxLists = 4

// New returns a gate without grants.
func New(cfg Config) *Gate {
	if cfg.Region == "" {
		cfg.Region = "us-east-1"
	}
	if cfg.SpoolLimit <= 0 {
		cfg.SpoolLimit = 1 << 30
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.OnPut == nil {
		cfg.OnPut = func(string, string, []byte) {}
	}
	return &Gate{cfg: cfg, keys: map[string]*grant{}, attempts: map[string]*grant{}}
}

// Add grants an attempt access. It is idempotent, and new keys for the same attempt replace the old ones. It returns
// ci.Conflict if the bucket or prefix changes, or if another attempt uses the access key.
func (g *Gate) Add(add Grant) error {
	switch {
	case add.AttemptID == "" || add.AccessKey == "" || add.SecretKey == "" || add.Bucket == "":
		return ci.Errorf(ci.Invalid, "cannot grant attempt %q access to S3: attempt, keys and bucket are needed", add.AttemptID)
	case checkKey(add.Prefix) != nil || strings.HasSuffix(add.Prefix, "/"):
		// An empty prefix would open the whole bucket.
		return ci.Errorf(ci.Invalid, "cannot grant attempt %s access to S3: %q is not a prefix", add.AttemptID, add.Prefix)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	old := g.attempts[add.AttemptID]
	if old != nil && old.Grant == add {
		return nil
	}
	other := g.keys[add.AccessKey]
	if other != nil && other != old || old != nil && (old.Bucket != add.Bucket || old.Prefix != add.Prefix) {
		return ci.Errorf(ci.Conflict, "cannot grant attempt %s access to S3: it or its access key has another grant", add.AttemptID)
	}
	if old != nil {
		old.revoke()
		delete(g.keys, old.AccessKey)
	}
	lifetime, revoke := context.WithCancel(context.Background()) //nolint:forbidigo // a grant lives until Remove, beyond the call that gives it
	granted := &grant{Grant: add, lifetime: lifetime, revoke: revoke, lists: make(chan struct{}, maxLists)}
	granted.quota.Store(g.cfg.SpoolLimit)
	g.keys[add.AccessKey], g.attempts[add.AttemptID] = granted, granted
	return nil
}

// Remove ends an attempt's access and cuts off its requests in flight. An
// unknown attempt is no error.
func (g *Gate) Remove(attempt string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if old := g.attempts[attempt]; old != nil {
		old.revoke()
		delete(g.attempts, attempt)
		delete(g.keys, old.AccessKey)
	}
}

func (g *Gate) lookup(accessKey string) *grant {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.keys[accessKey]
}

const (
	// Headers must arrive promptly. Bodies have no timeout.
	headerTimeout = 30 * time.Second
	idleTimeout   = 2 * time.Minute
	maxHeader     = 64 << 10
	// Requests in flight get this long when the gate stops.
	stopGrace = 2 * time.Second
)

// Serve answers on l until ctx ends, and closes l. It returns nil when ctx ends.
func (g *Gate) Serve(ctx context.Context, l net.Listener) error {
	server := &http.Server{
		Handler:           g,
		ReadHeaderTimeout: headerTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeader,
		ErrorLog:          slog.NewLogLogger(g.cfg.Log.Handler(), slog.LevelDebug),
	}
	stopped := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(stopped)
		grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopGrace)
		defer cancel()
		if err := server.Shutdown(grace); err != nil {
			_ = server.Close() // aborts the remaining requests
		}
	})
	err := server.Serve(l)
	if stop() {
		return ci.Errorf(ci.Unavailable, "the S3 endpoint for steps at %s stopped: %w", l.Addr(), err)
	}
	<-stopped
	if !errors.Is(err, http.ErrServerClosed) {
		return ci.Errorf(ci.Unavailable, "the S3 endpoint for steps at %s stopped: %w", l.Addr(), err)
	}
	return nil
}
