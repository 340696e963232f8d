package docker

import (
	"context"
	"crypto/rand"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/internal/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// LabelSandbox names a network sandbox, on itself and on the step that joins it.
	LabelSandbox  = "io.slipway.sandbox"
	sandboxPrefix = "slipway-sandbox-"

	// tenders are how many sandboxes are made or removed at once.
	tenders = 2
	// quiet is how long no step must have been started until sandboxes are made or
	// removed: a start takes all that the engine gives.
	quiet = 250 * time.Millisecond
	// keepUsed is how long a used sandbox waits for that at most.
	keepUsed = 2 * time.Second
	// burst is how many sandboxes more than usual are kept while steps come so fast
	// that they do not find one.
	burst = 8
	// lingering is how long a call that makes a sandbox may go on after Close.
	lingering = 3 * time.Second
)

// sandboxes are the warm network sandboxes: idle containers on the steps' bridge
// whose network a step joins, so that it does not wait for one to be made. DESIGN.md
// has their states, why they are tended when they are, and who may use one again.
type sandboxes struct {
	size int // idle ones to keep; 0 for no sandboxes

	mu   sync.Mutex
	want int      // size, and more while steps do not find one
	low  int      // fewest idle since the last sweep
	idle []string // names; those that a step had before come first
	used []usedSandbox
	// ours are all from just before they are made until they are removed: what the
	// engine has beside them, and no container joins, belongs to nobody.
	ours map[string]*sandbox
	// again says that the last one came back as it was given: one that is made now
	// serves many steps.
	again   bool
	without int // attempts that found none
	making  int
	tenders int
	busy    int       // calls in flight that create or start steps
	last    time.Time // when there was one
	closed  bool
	// servers tells the host's name servers, which an engine reads once, when it makes a
	// sandbox; nil where they do not matter.
	servers func() string
	failed  int       // times that one could not be made, since it could
	rest    time.Time // none is made before, after such a failure
}

// usedSandbox is one whose step is gone.
type usedSandbox struct {
	name  string
	since time.Time
}

func newSandboxes(size int) sandboxes {
	return sandboxes{size: size, want: size, ours: map[string]*sandbox{}, again: true}
}

// A chore is what to do next: to remove the sandbox named, to make one, or to
// wait; none of them means that nothing is left to do.
type chore struct {
	remove, make string
	wait         time.Duration
}

// next takes the next chore; the caller holds mu.
func (p *sandboxes) next(now time.Time) chore {
	if p.closed {
		return chore{}
	}
	noise := quiet - now.Sub(p.last)
	if p.busy > 0 {
		noise = quiet
	}
	for len(p.idle) > p.want {
		p.used = append(p.used, usedSandbox{p.idle[0], now})
		p.idle = p.idle[1:]
	}
	if len(p.used) > 0 && (noise <= 0 || now.Sub(p.used[0].since) >= keepUsed) {
		c := chore{remove: p.used[0].name}
		p.used = p.used[1:]
		return c
	}
	lacking, rest := p.lacking() > 0, p.rest.Sub(now)
	if lacking && rest <= 0 && (noise <= 0 || p.again && p.making == 0) {
		c := chore{make: sandboxPrefix + strings.ToLower(rand.Text())}
		p.making++
		p.ours[c.make] = &sandbox{}
		return c
	}
	switch {
	case len(p.used) > 0 || lacking && rest <= 0:
		return chore{wait: noise}
	case lacking:
		return chore{wait: min(rest, keepUsed)} // used ones may come meanwhile
	}
	return chore{}
}

// lacking is how many are to be made; the caller holds mu. While sandboxes come back
// as they were given, those that steps have count too.
func (p *sandboxes) lacking() int {
	have := len(p.idle) + p.making
	if p.again {
		have += p.lent()
	}
	return p.want - have
}

// lent is how many attempts have one; the caller holds mu.
func (p *sandboxes) lent() int {
	n := 0
	for _, s := range p.ours {
		if s != nil && s.by != nil {
			n++
		}
	}
	return n
}

// tend makes and removes sandboxes in the background, as far as any are to be.
func (r *Runtime) tend() {
	p := &r.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	chores := len(p.used) + max(0, p.lacking())
	for p.tenders < min(tenders, chores) && !p.closed && r.tasks.Go("maintain the network sandboxes", r.doChores) {
		p.tenders++
	}
}

func (r *Runtime) doChores(ctx context.Context) {
	p := &r.pool
	for {
		p.mu.Lock()
		c := p.next(time.Now())
		if c == (chore{}) || ctx.Err() != nil {
			p.tenders--
			p.mu.Unlock()
			return
		}
		p.mu.Unlock()
		switch {
		case c.remove != "":
			if err := r.removeContainer(ctx, c.remove); err != nil {
				r.cfg.Log.Warn("cannot remove a used network sandbox; will retry", "error", err)
			}
			r.disown(c.remove) // what is still there is for Sweep
		case c.make != "":
			s, err := r.makeSandbox(ctx, c.make)
			r.made(ctx, c.make, s, err)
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

// made takes a new sandbox into the pool, or lets the pool rest.
func (r *Runtime) made(ctx context.Context, name string, s *sandbox, err error) {
	p := &r.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	p.making--
	switch {
	case err != nil:
		delete(p.ours, name)
		if r.init() == "" {
			p.size, p.want = 0, 0 // nor will there ever be one
			return
		}
		if p.failed == 0 && ctx.Err() == nil {
			r.cfg.Log.Warn("cannot create a network sandbox; steps start more slowly without one", "error", err)
		}
		p.rest = time.Now().Add(retry.Backoff{Initial: time.Second, Max: time.Minute}.Delay(p.failed))
		p.failed++
	case p.closed:
		s.close()
		delete(p.ours, name)
	default:
		p.ours[name] = s
		p.idle = append(p.idle, name)
		p.failed = 0
	}
}

// enter notes a call that a step waits for, until the function it returns is called.
func (r *Runtime) enter() (leave func()) {
	p := &r.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	p.busy++
	return func() {
		p.mu.Lock()
		p.busy--
		p.last = time.Now()
		p.mu.Unlock()
		r.tend()
	}
}

// claim takes an idle sandbox for an attempt: the same one if it has one. Empty
// means that there is none, and that the step makes its own way to the bridge,
// which is quicker than to make a sandbox first.
func (r *Runtime) claim(m *memo, tenant ci.TenantID) string {
	p := &r.pool
	servers := p.nameServers()
	p.mu.Lock()
	defer p.mu.Unlock()
	if m.sandbox == "" && !m.without && p.size > 0 {
		m.sandbox = p.take(tenant, servers)
		if m.without = m.sandbox == ""; m.without {
			p.without++
			p.grow()
		}
	}
	if s := p.ours[m.sandbox]; s != nil && s.by != m {
		s.lend(m, tenant)
	}
	return m.sandbox
}

// take picks an idle sandbox that a tenant may have, on a host with these name servers;
// the caller holds mu.
func (p *sandboxes) take(tenant ci.TenantID, servers string) string {
	i := slices.IndexFunc(p.idle, func(name string) bool { return p.ours[name].serves(tenant, servers) })
	if i >= 0 {
		name := p.idle[i]
		p.idle = slices.Delete(p.idle, i, i+1)
		p.low = min(p.low, len(p.idle))
		return name
	}
	if len(p.idle) > 0 { // all are other tenants', or of another network of the host; one makes room
		p.used = append(p.used, usedSandbox{p.idle[0], time.Now()})
		p.idle = p.idle[1:]
	}
	return ""
}

func (p *sandboxes) nameServers() string {
	if p.servers == nil {
		return ""
	}
	return p.servers()
}

// hostServers are the host's name servers where engines look for them.
func hostServers() string {
	own, _ := os.ReadFile("/etc/resolv.conf") // where there is none, there is none to change
	behind, _ := os.ReadFile("/run/systemd/resolve/resolv.conf")
	return string(own) + "\x00" + string(behind)
}

// grow makes the pool larger, since a step found none: to as many as there are
// steps, or by one where each serves one step only; the caller holds mu.
func (p *sandboxes) grow() {
	want := p.want + 1
	if p.again {
		want = max(p.want, p.lent()+p.without)
	}
	p.want = min(want, p.size+burst)
}

// held is the sandbox that was claimed for an attempt.
func (r *Runtime) held(m *memo) string {
	r.pool.mu.Lock()
	defer r.pool.mu.Unlock()
	return m.sandbox
}

// unclaim parts an attempt from a sandbox that no container has joined or can
// join; one that is good serves another.
func (r *Runtime) unclaim(m *memo, good bool) {
	p := &r.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.ours[m.sandbox]
	switch {
	case s == nil:
	case good && !p.closed:
		s.by = nil
		p.idle = append(p.idle, m.sandbox)
	default:
		p.drop(m.sandbox) // for Sweep
	}
	m.sandbox = ""
}

// release takes back the sandboxes of an attempt whose container is gone. One that
// is as it was serves another step of the tenant, all others are removed.
func (r *Runtime) release(m *memo, names []string) {
	p := &r.pool
	p.mu.Lock()
	strange := false
	for _, name := range names {
		s := p.ours[name]
		switch {
		case s == nil: // an earlier process may have given it to a step that runs
			strange = true
		case s.by != m: // Remove is called once more, and it serves another by now
		default:
			s.by = nil
			if p.again = s.untouched(); p.again && !p.closed {
				p.idle = slices.Insert(p.idle, 0, name)
			} else {
				p.used = append(p.used, usedSandbox{name, time.Now()})
			}
		}
	}
	m.sandbox = ""
	if m.without {
		m.without = false
		p.without--
	}
	p.mu.Unlock()
	if strange {
		r.sweepBeside()
	}
	r.tend()
}

// disown leaves a sandbox that is removed, or that Sweep shall remove.
func (r *Runtime) disown(name string) {
	r.pool.mu.Lock()
	defer r.pool.mu.Unlock()
	r.pool.drop(name)
}

// drop forgets a sandbox; the caller holds mu.
func (p *sandboxes) drop(name string) {
	p.ours[name].close()
	delete(p.ours, name)
}

// settle takes dead sandboxes out of the pool, and lets a pool that was made
// larger for a burst shrink by half of what nobody has needed; the caller holds mu.
func (p *sandboxes) settle(dead map[string]bool) {
	var alive []string
	for _, name := range p.idle {
		if dead[name] {
			p.drop(name)
			continue
		}
		alive = append(alive, name)
	}
	p.idle = alive
	p.want = max(p.size, p.want-(p.low+1)/2)
	p.low = len(p.idle)
}

// closePool ends the pool; it does not wait for what is under way.
func (r *Runtime) closePool() {
	p := &r.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	for name := range p.ours {
		p.drop(name)
	}
	p.closed, p.idle, p.used = true, nil, nil
}

// linger returns a context that outlives ctx a little: an engine goes on making
// what it was asked for when the caller hangs up, behind everybody's back.
func linger(ctx context.Context) (context.Context, context.CancelFunc) {
	out, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		t := time.AfterFunc(lingering, cancel)
		context.AfterFunc(out, func() { t.Stop() })
	})
	return out, func() { stop(); cancel() }
}
