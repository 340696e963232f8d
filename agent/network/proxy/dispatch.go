package proxy

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// defaultHold is how long a request waits for an instance that can take it.
	defaultHold = 5 * time.Second
	retryPause  = 200 * time.Millisecond
	// maxHints bounds the hosts that a refusal names, and the hosts that are asked on a guess.
	maxHints = 3
)

// sender delivers one request or connection. An error is a *failure. After
// toInstance succeeds, the sender must release the instance when it has finished.
type sender interface {
	toInstance(in *instance) error
	toHost(h *host, c call) error
}

// dispatch delivers a call to an instance on any host. While no instance can
// take it, dispatch waits for a new table or for one to recover.
func (s *server) dispatch(ctx context.Context, c call, send sender) error {
	var deadline <-chan time.Time
	for {
		rs := s.routes.Load()
		r := rs.byKey[c.target]
		if r == nil {
			return failf(undelivered, "%s is not deployed", c.target)
		}
		search := search{ctx: ctx, routes: rs, call: c, send: send}
		f := search.run(r)
		if f == nil {
			return nil
		}
		if f.kind != undelivered {
			return f
		}
		if deadline == nil {
			deadline = time.After(s.hold)
		}
		select {
		case <-rs.replaced:
		case <-time.After(retryPause):
		case <-deadline:
			return f
		case <-ctx.Done():
			return f
		}
	}
}

// search is one pass over everything that might take a call.
type search struct {
	ctx    context.Context
	routes *routes
	call   call
	send   sender

	tried   []service.InstanceID // local instances, and remote ones that failed
	asked   []ci.AgentID
	hints   []ci.AgentID
	failure *failure // the one to report
	done    bool
}

// run returns nil once the call is delivered.
func (s *search) run(r *route) *failure {
	backends := r.backends(s.call.stable)
	start := uint(r.next.Add(1))
	each := func(try func(b service.Backend)) {
		for i := 0; i < len(backends) && !s.done; i++ {
			if b := backends[(start+uint(i))%uint(len(backends))]; (b.Protocol == service.ProtocolTCP) == s.call.tcp {
				try(b)
			}
		}
	}
	each(func(b service.Backend) {
		if !b.Suspect || b.Agent == s.routes.self {
			s.tryBackend(b, false)
		}
	})
	s.followHints()
	each(func(b service.Backend) { s.tryBackend(b, false) })
	s.followHints()
	each(func(b service.Backend) { s.tryBackend(b, true) })
	if !s.done {
		// This host's table may be stale, so ask hosts that might have a newer one.
		members := s.routes.members[s.call.target.Environment]
		limit := len(s.asked) + maxHints
		for i, first := 0, rand.IntN(len(members)+1); i < len(members) && len(s.asked) < limit && !s.done; i++ {
			s.tryHost(members[(first+i)%len(members)], "", false)
			s.followHints()
		}
	}
	if !s.done && s.failure == nil {
		return failf(undelivered, "%s has no available instance", s.call.target)
	}
	return s.failure
}

func (s *search) followHints() {
	for i := 0; i < len(s.hints) && !s.done; i++ {
		s.tryHost(s.hints[i], "", false)
	}
}

func (s *search) tryBackend(b service.Backend, lastResort bool) {
	switch {
	case slices.Contains(s.tried, b.Instance):
	case b.Agent == s.routes.self:
		s.tryInstance(b.Instance, lastResort)
	default:
		s.tryHost(b.Agent, b.Instance, lastResort)
	}
}

func (s *search) tryInstance(id service.InstanceID, lastResort bool) {
	in := s.routes.instances[id]
	if s.done || in == nil || in.key != s.call.target || in.tcp != s.call.tcp || slices.Contains(s.tried, id) || !in.acquire(lastResort) {
		return
	}
	in.awaitResume(s.ctx)
	err := s.send.toInstance(in)
	if err != nil {
		in.release()
		s.tried = append(s.tried, id)
	}
	s.record(err)
}

// tryHost asks a host once, because it tries all its instances, and again for each last resort.
func (s *search) tryHost(agent ci.AgentID, id service.InstanceID, lastResort bool) {
	h := s.routes.hosts[agent]
	if h == nil || h.down.Load() || !lastResort && slices.Contains(s.asked, agent) {
		return
	}
	c := s.call
	c.instance, c.lastResort = id, lastResort
	err := s.send.toHost(h, c)
	if err != nil {
		if asFailure(err).kind == unanswered {
			s.tried = append(s.tried, id) // the host's other instances may still answer
		} else {
			s.asked = append(s.asked, agent)
		}
	}
	s.record(err)
}

func (s *search) record(err error) {
	if err == nil {
		s.done, s.failure = true, nil
		return
	}
	f := asFailure(err)
	for _, h := range f.hints {
		if !slices.Contains(s.hints, h) {
			s.hints = append(s.hints, h)
		}
	}
	s.done = f.kind == broken || s.ctx.Err() != nil
	// A failure that ends the wait for an instance says more than a later refusal.
	if s.failure == nil || s.failure.kind == undelivered || f.kind == broken {
		s.failure = f
	}
}

// dispatchLocal delivers another proxy's call to an instance on this host. It waits
// only for a paused one, and never forwards: the refusal tells the other proxy where else to try.
func (s *server) dispatchLocal(ctx context.Context, fingerprint string, c call, send sender) error {
	rs := s.routes.Load()
	if err := rs.authorizeRemote(fingerprint, c); err != nil {
		return err
	}
	r := rs.byKey[c.target]
	backends := r.backends(c.stable)
	start := slices.IndexFunc(backends, func(b service.Backend) bool { return b.Instance == c.instance })
	if start < 0 {
		start = int(r.next.Add(1) >> 1)
	}
	search := search{ctx: ctx, routes: rs, call: c, send: send}
	var hints []ci.AgentID
	for i := 0; i < len(backends) && !search.done; i++ {
		b := backends[(start+i)%len(backends)]
		if b.Agent == rs.self {
			search.tryInstance(b.Instance, false)
		} else if len(hints) < maxHints && !slices.Contains(hints, b.Agent) {
			hints = append(hints, b.Agent)
		}
	}
	if c.lastResort {
		search.tryInstance(c.instance, true)
	}
	switch {
	case !search.done:
		f := failf(undelivered, "%s has no available instance", c.target)
		f.hints = hints
		return f
	case search.failure != nil:
		return search.failure
	}
	return nil
}
