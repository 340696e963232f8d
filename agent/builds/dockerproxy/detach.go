package dockerproxy

import (
	"context"
	"net/http"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// createGrace is how long a create request continues after its client disconnects. It is shorter than the agent's
// timeout for closing a step's endpoints.
const createGrace = 8 * time.Second

// errCreateTimeout is returned by Serve if a create request exceeded createGrace.
var errCreateTimeout = ci.Errorf(ci.Unavailable, "the Docker engine took more than %s to create an object for a disconnected client: it may appear later", createGrace)

// detach lets a request continue after its client disconnects, as the engine does. Cleanup that waits for Serve to
// return therefore finds every created object. The caller must call end when the request finishes.
func (p *Proxy) detach(r *http.Request) (detached *http.Request, end func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(r.Context()))
	stop := context.AfterFunc(r.Context(), func() { time.AfterFunc(p.createGrace, cancel) })
	return r.WithContext(ctx), func() {
		stop()
		if ctx.Err() != nil {
			p.createTimedOut.Store(true)
		}
		cancel()
	}
}
