package docker

import (
	"context"
	"crypto/rand"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// LabelSandbox names a network sandbox, on itself and on the step that joins it.
	LabelSandbox  = "io.slipway.sandbox"
	sandboxPrefix = "slipway-sandbox-"

	// maxPoolWorkers limits how many sandboxes are created or removed concurrently.
	maxPoolWorkers = 2
	// quietPeriod delays pool maintenance after a step's creation or start, which needs the
	// engine's full capacity.
	quietPeriod = 250 * time.Millisecond
	// maxRemovalDelay limits how long a used sandbox waits for a quiet period.
	maxRemovalDelay = 2 * time.Second
	// maxBurst limits how far the pool grows beyond its size when steps find no idle sandbox.
	maxBurst = 8
	// lingerTimeout is how long a create request may continue after cancellation.
	lingerTimeout = 3 * time.Second
)

// sandboxPool holds the network sandboxes: idle containers on the steps' bridge. A step joins the
// network namespace of one instead of waiting for a new one. DESIGN.md describes their states,
// maintenance and reuse.
type sandboxPool struct {
	size int // idle ones to keep; 0 for no sandboxes

	mu      sync.Mutex
	want    int      // target size; exceeds size after misses
	minIdle int      // fewest idle since the last sweep
	idle    []string // names; reused sandboxes come first
	used    []usedSandbox
	// tracked has each sandbox from just before its creation until its removal. Sweep removes
	// untracked sandboxes that no container has joined.
	tracked map[string]*sandbox
	// reusing is set if the last released sandbox was untouched, so that a new one will probably
	// serve many steps.
	reusing  bool
	misses   int // current attempts that found no sandbox
	creating int
	workers  int
	busy     int       // calls in flight that create or start steps
	lastBusy time.Time // when the last such call ended
	closed   bool
	// servers returns the host's DNS configuration, which the engine reads only when it creates a
	// sandbox. Nil disables the comparison.
	servers  func() string
	failures int       // consecutive failed creations
	retryAt  time.Time // earliest creation after a failure
}

// usedSandbox is a sandbox that awaits removal.
type usedSandbox struct {
	name  string
	since time.Time
}

func newSandboxPool(size int) sandboxPool {
	return sandboxPool{size: size, want: size, tracked: map[string]*sandbox{}, reusing: true}
}

// poolTask is a worker's next action: remove a sandbox, create one, or wait. The zero value means
// that no work is left.
type poolTask struct {
	remove, create string
	wait           time.Duration
}

// next takes the next task. The caller holds mu.
func (p *sandboxPool) next(now time.Time) poolTask {
	if p.closed {
		return poolTask{}
	}
	untilQuiet := quietPeriod - now.Sub(p.lastBusy)
	if p.busy > 0 {
		untilQuiet = quietPeriod
	}
	for len(p.idle) > p.want {
		p.used = append(p.used, usedSandbox{p.idle[0], now})
		p.idle = p.idle[1:]
	}
	if len(p.used) > 0 && (untilQuiet <= 0 || now.Sub(p.used[0].since) >= maxRemovalDelay) {
		c := poolTask{remove: p.used[0].name}
		p.used = p.used[1:]
		return c
	}
	lacking, backoff := p.deficit() > 0, p.retryAt.Sub(now)
	if lacking && backoff <= 0 && (untilQuiet <= 0 || p.reusing && p.creating == 0) {
		c := poolTask{create: sandboxPrefix + strings.ToLower(rand.Text())}
		p.creating++
		p.tracked[c.create] = &sandbox{}
		return c
	}
	switch {
	case len(p.used) > 0 || lacking && backoff <= 0:
		return poolTask{wait: untilQuiet}
	case lacking:
		return poolTask{wait: min(backoff, maxRemovalDelay)} // sandboxes may need removal before then
	}
	return poolTask{}
}

// deficit returns how many sandboxes to create. Claimed ones count as available while they are
// being reused. The caller holds mu.
func (p *sandboxPool) deficit() int {
	have := len(p.idle) + p.creating
	if p.reusing {
		have += p.claimed()
	}
	return p.want - have
}

// claimed returns how many sandboxes attempts hold. The caller holds mu.
func (p *sandboxPool) claimed() int {
	n := 0
	for _, s := range p.tracked {
		if s != nil && s.holder != nil {
			n++
		}
	}
	return n
}

// maintainPool starts background workers if sandboxes need to be created or removed.
func (r *Runtime) maintainPool() {
	p := &r.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	pending := len(p.used) + max(0, p.deficit())
	for p.workers < min(maxPoolWorkers, pending) && !p.closed && r.tasks.Go("maintain the network sandboxes", r.runPoolWorker) {
		p.workers++
	}
}

func (r *Runtime) runPoolWorker(ctx context.Context) {
	p := &r.pool
	for {
		p.mu.Lock()
		c := p.next(time.Now())
		if c == (poolTask{}) || ctx.Err() != nil {
			p.workers--
			p.mu.Unlock()
			return
		}
		p.mu.Unlock()
		switch {
		case c.remove != "":
			if err := r.removeContainer(ctx, c.remove); err != nil {
				r.cfg.Log.Warn("cannot remove a used network sandbox; will retry", "error", err)
			}
			r.untrackSandbox(c.remove) // Sweep retries a failed removal
		case c.create != "":
			s, err := r.createSandbox(ctx, c.create)
			r.finishSandboxCreate(ctx, c.create, s, err)
		default:
			t := time.NewTimer(c.wait)
			select {
			case <-t.C:
			case <-ctx.Done():
				t.Stop()
			}
		}
	}
}

// finishSandboxCreate adds a new sandbox to the pool, or backs off after a failure.
func (r *Runtime) finishSandboxCreate(ctx context.Context, name string, s *sandbox, err error) {
	p := &r.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	p.creating--
	switch {
	case err != nil:
		delete(p.tracked, name)
		if r.initPath() == "" {
			p.size, p.want = 0, 0 // sandboxes need the init, so disable the pool
			return
		}
		if p.failures == 0 && ctx.Err() == nil {
			r.cfg.Log.Warn("cannot create a network sandbox; steps start more slowly without one", "error", err)
		}
		p.retryAt = time.Now().Add(retry.Backoff{Initial: time.Second, Max: time.Minute}.Delay(p.failures))
		p.failures++
	case p.closed:
		s.close()
		delete(p.tracked, name)
	default:
		p.tracked[name] = s
		p.idle = append(p.idle, name)
		p.failures = 0
	}
}

// markBusy postpones pool maintenance during a request that a step waits for. The caller must call done.
func (r *Runtime) markBusy() (done func()) {
	p := &r.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	p.busy++
	return func() {
		p.mu.Lock()
		p.busy--
		p.lastBusy = time.Now()
		p.mu.Unlock()
		r.maintainPool()
	}
}

// claimSandbox reserves an idle sandbox for an attempt, or returns the one that it holds. It
// returns "" if none is available. The step then attaches directly to the bridge, which is faster
// than creating a sandbox first.
func (r *Runtime) claimSandbox(m *attemptState, tenant ci.TenantID) string {
	p := &r.pool
	servers := p.nameServers()
	p.mu.Lock()
	defer p.mu.Unlock()
	if m.sandbox == "" && !m.missedSandbox && p.size > 0 {
		m.sandbox = p.take(tenant, servers)
		if m.missedSandbox = m.sandbox == ""; m.missedSandbox {
			p.misses++
			p.grow()
		}
	}
	if s := p.tracked[m.sandbox]; s != nil && s.holder != m {
		s.assign(m, tenant)
	}
	return m.sandbox
}

// take removes a sandbox that can serve the tenant from the idle list, or returns "". The caller holds mu.
func (p *sandboxPool) take(tenant ci.TenantID, servers string) string {
	i := slices.IndexFunc(p.idle, func(name string) bool { return p.tracked[name].canServe(tenant, servers) })
	if i >= 0 {
		name := p.idle[i]
		p.idle = slices.Delete(p.idle, i, i+1)
		p.minIdle = min(p.minIdle, len(p.idle))
		return name
	}
	if len(p.idle) > 0 { // all have another tenant or outdated DNS settings; evict one
		p.used = append(p.used, usedSandbox{p.idle[0], time.Now()})
		p.idle = p.idle[1:]
	}
	return ""
}

func (p *sandboxPool) nameServers() string {
	if p.servers == nil {
		return ""
	}
	return p.servers()
}

// hostDNSConfig returns the contents of the resolver files that engines read.
func hostDNSConfig() string {
	own, _ := os.ReadFile("/etc/resolv.conf") // a missing file counts as empty
	upstream, _ := os.ReadFile("/run/systemd/resolve/resolv.conf")
	return string(own) + "\x00" + string(upstream)
}

// grow raises the target size after a miss: to the number of steps while sandboxes are being
// reused, otherwise by one. The caller holds mu.
func (p *sandboxPool) grow() {
	want := p.want + 1
	if p.reusing {
		want = max(p.want, p.claimed()+p.misses)
	}
	p.want = min(want, p.size+maxBurst)
}

// claimedSandbox returns the name of the attempt's sandbox, or "".
func (r *Runtime) claimedSandbox(m *attemptState) string {
	r.pool.mu.Lock()
	defer r.pool.mu.Unlock()
	return m.sandbox
}

// unclaimSandbox gives up a sandbox that the attempt's container has not joined or cannot join. A
// reusable one becomes idle again.
func (r *Runtime) unclaimSandbox(m *attemptState, reusable bool) {
	p := &r.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.tracked[m.sandbox]
	switch {
	case s == nil:
	case reusable && !p.closed:
		s.holder = nil
		p.idle = append(p.idle, m.sandbox)
	default:
		p.drop(m.sandbox) // Sweep removes it
	}
	m.sandbox = ""
}

// releaseSandboxes takes back an attempt's sandboxes after its container is removed. An untouched
// one becomes idle for the same tenant, and the others are queued for removal.
func (r *Runtime) releaseSandboxes(m *attemptState, names []string) {
	p := &r.pool
	p.mu.Lock()
	untracked := false
	for _, name := range names {
		s := p.tracked[name]
		switch {
		case s == nil: // an earlier agent process may have given it to a running step
			untracked = true
		case s.holder != m: // Remove was repeated, and the attempt no longer holds it
		default:
			s.holder = nil
			if p.reusing = s.untouched(); p.reusing && !p.closed {
				p.idle = slices.Insert(p.idle, 0, name)
			} else {
				p.used = append(p.used, usedSandbox{name, time.Now()})
			}
		}
	}
	m.sandbox = ""
	if m.missedSandbox {
		m.missedSandbox = false
		p.misses--
	}
	p.mu.Unlock()
	if untracked {
		r.sweepInBackground()
	}
	r.maintainPool()
}

// untrackSandbox forgets a sandbox. Sweep removes it if it still exists.
func (r *Runtime) untrackSandbox(name string) {
	r.pool.mu.Lock()
	defer r.pool.mu.Unlock()
	r.pool.drop(name)
}

// drop forgets a sandbox; the caller holds mu.
func (p *sandboxPool) drop(name string) {
	p.tracked[name].close()
	delete(p.tracked, name)
}

// prune drops dead idle sandboxes, and shrinks an enlarged pool by half of those that stayed idle
// since the last sweep. The caller holds mu.
func (p *sandboxPool) prune(dead map[string]bool) {
	var alive []string
	for _, name := range p.idle {
		if dead[name] {
			p.drop(name)
			continue
		}
		alive = append(alive, name)
	}
	p.idle = alive
	p.want = max(p.size, p.want-(p.minIdle+1)/2)
	p.minIdle = len(p.idle)
}

// closePool closes the pool without waiting for its workers.
func (r *Runtime) closePool() {
	p := &r.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	for name := range p.tracked {
		p.drop(name)
	}
	p.closed, p.idle, p.used = true, nil, nil
}

// linger returns a context that is canceled lingerTimeout after ctx. The engine completes a create
// request even if its client disconnects, so abandoning one could leak the object.
func linger(ctx context.Context) (context.Context, context.CancelFunc) {
	out, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		t := time.AfterFunc(lingerTimeout, cancel)
		context.AfterFunc(out, func() { t.Stop() })
	})
	return out, func() { stop(); cancel() }
}
