package sim

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
)

// executor is how steps name the dock below.
const executor = ci.ExecutorProcess

// dock is a host's container engine: it outlives the agents that speak to it,
// and its containers have an init that keeps their lease, as the real one does.
type dock struct {
	w        *world
	host     string
	boottime func() time.Duration
	gate     gate // of calls: a frozen agent's do not come through
	tasks    *lifecycle.Tasks
	defect   atomic.Pointer[defect]

	mu    sync.Mutex
	procs map[ci.AttemptID]*proc
}

// proc is one container.
//
//	created --start--> running --script, signal, lease over--> ended
//	   +-----------------------stop, remove---------------------^
type proc struct {
	e     *dock
	spec  runtime.Spec
	ctx   context.Context // ends with the code
	kill  context.CancelFunc
	term  chan struct{} // closed by the first signal
	alive *life

	mu      sync.Mutex
	started bool
	termed  bool
	exit    *runtime.Exit
	log     []runtime.Record
	more    chan struct{} // closed and replaced with each line
}

func (w *world) newDock(host string, boottime func() time.Duration) *dock {
	return &dock{w: w, host: host, boottime: boottime, tasks: lifecycle.NewTasks(context.Background()), procs: map[ci.AttemptID]*proc{}}
}

// down kills everything, as the end of a host does.
func (e *dock) down() {
	e.mu.Lock()
	all := e.procs
	e.procs = map[ci.AttemptID]*proc{}
	e.mu.Unlock()
	for _, p := range all {
		p.end(runtime.Exit{Code: 137})
	}
}

func (e *dock) find(id ci.AttemptID) *proc {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.procs[id]
}

// Prepare implements runtime.Runtime.
func (e *dock) Prepare(ctx context.Context, s runtime.Spec) (runtime.Handle, error) {
	if err := e.refusal(ctx); err != nil {
		return runtime.Handle{}, err
	}
	if err := e.gate.pass(); err != nil {
		return runtime.Handle{}, err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.procs[s.Attempt] == nil {
		p := &proc{e: e, spec: s, term: make(chan struct{}), more: make(chan struct{})}
		p.ctx, p.kill = context.WithCancel(context.Background())
		e.procs[s.Attempt] = p
	}
	// Record says that there is an init.
	return runtime.Handle{Attempt: s.Attempt, Runtime: executor, ID: string(s.Attempt), Record: s.Dir}, nil
}

// Start implements runtime.Runtime.
func (e *dock) Start(_ context.Context, h runtime.Handle) error {
	if err := e.gate.pass(); err != nil {
		return err
	}
	p := e.find(h.Attempt)
	if p == nil {
		return fmt.Errorf("no such container: %s", h.Attempt)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.started || p.exit != nil {
		return nil
	}
	p.started = true
	if p.leased() {
		if left, ok := p.left(); !ok || left <= 0 { // its init looks before anything else
			p.endLocked(runtime.Exit{Code: 143, Reason: ci.ReasonSelfFenced, Message: runtime.FencedText})
			return nil
		}
		e.tasks.Go("lease", func(context.Context) { p.guard() })
	}
	p.alive = e.w.record.begin(e.host, p.spec)
	e.tasks.Go("program", func(context.Context) { p.run() })
	return nil
}

func (p *proc) leased() bool { return p.spec.Lease != "" && !p.e.w.broken.unfenced }

// left is what remains of the lease.
func (p *proc) left() (time.Duration, bool) {
	l, ok, err := stepinit.ReadLease(p.spec.Lease)
	if err != nil {
		p.e.w.fail("the lease of %s: %v", p.spec.Attempt, err)
	}
	return l.Deadline - p.e.boottime(), ok && err == nil
}

// guard ends the code when its lease is over: SIGTERM, the grace, SIGKILL.
func (p *proc) guard() {
	for {
		left, ok := p.left()
		if !ok || left <= 0 {
			break
		}
		if !p.sleep(left, nil) {
			return
		}
	}
	l, _, _ := stepinit.ReadLease(p.spec.Lease)
	p.signal()
	p.sleep(l.Grace, nil)
	p.end(runtime.Exit{Code: 143, Reason: ci.ReasonSelfFenced, Message: runtime.FencedText})
}

// sleep returns false when the code has ended, or until was closed.
func (p *proc) sleep(d time.Duration, until <-chan struct{}) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-until:
	case <-p.ctx.Done():
	}
	return false
}

// run is the user's code: "<seconds> <exit code> [stubborn]".
func (p *proc) run() {
	var seconds, code int
	var manner string
	_, _ = fmt.Sscan(p.spec.Script, &seconds, &code, &manner) // manner may be missing
	term := p.term
	if manner == "stubborn" {
		term = nil
	}
	for i := range seconds {
		if i%7 == 0 {
			p.print(fmt.Sprintf("second %d of %d", i, seconds))
		}
		if !p.sleep(time.Second, term) {
			p.end(runtime.Exit{Code: 143})
			return
		}
	}
	p.end(runtime.Exit{Code: code})
}

func (p *proc) print(line string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.exit != nil {
		return
	}
	p.log = append(p.log, runtime.Record{Time: time.Now(), Data: []byte(line), Cursor: runtime.Cursor(strconv.Itoa(len(p.log) + 1))})
	close(p.more)
	p.more = make(chan struct{})
}

func (p *proc) signal() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.termed {
		p.termed = true
		close(p.term)
	}
}

func (p *proc) end(e runtime.Exit) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.endLocked(e)
}

func (p *proc) endLocked(e runtime.Exit) {
	if p.exit != nil {
		return
	}
	e.At = time.Now()
	p.exit = &e
	p.e.w.record.end(p.alive)
	p.kill()
	close(p.more)
	p.more = make(chan struct{})
}

// Wait implements runtime.Runtime.
func (e *dock) Wait(ctx context.Context, h runtime.Handle) (runtime.Exit, error) {
	if err := e.gate.pass(); err != nil {
		return runtime.Exit{}, err
	}
	p := e.find(h.Attempt)
	if p == nil {
		return runtime.Exit{}, fmt.Errorf("no such container: %s", h.Attempt)
	}
	select {
	case <-p.ctx.Done():
	case <-ctx.Done():
		return runtime.Exit{}, ctx.Err()
	}
	if err := e.gate.pass(); err != nil {
		return runtime.Exit{}, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return *p.exit, nil
}

// Logs implements runtime.Runtime.
func (e *dock) Logs(ctx context.Context, h runtime.Handle, since runtime.Cursor, sink runtime.Sink) error {
	p := e.find(h.Attempt)
	if p == nil {
		return fmt.Errorf("no such container: %s", h.Attempt)
	}
	at, _ := strconv.Atoi(string(since)) // empty is the beginning
	for {
		if err := e.gate.pass(); err != nil {
			return err
		}
		p.mu.Lock()
		lines, more, over := p.log[at:], p.more, p.exit != nil
		p.mu.Unlock()
		for _, r := range lines {
			if err := sink.Write(r); err != nil {
				return err
			}
			at++
		}
		if over {
			return nil
		}
		select {
		case <-more:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Stop implements runtime.Runtime.
func (e *dock) Stop(ctx context.Context, h runtime.Handle, _ string, grace time.Duration) error {
	if err := e.gate.pass(); err != nil {
		return err
	}
	p := e.find(h.Attempt)
	if p == nil {
		return nil
	}
	p.signal()
	p.mu.Lock()
	running := p.alive != nil
	p.mu.Unlock()
	if running {
		p.sleep(grace, ctx.Done())
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	p.end(runtime.Exit{Code: 137})
	return nil
}

// Remove implements runtime.Runtime.
func (e *dock) Remove(_ context.Context, h runtime.Handle) error {
	if err := e.gate.pass(); err != nil {
		return err
	}
	e.mu.Lock()
	p := e.procs[h.Attempt]
	delete(e.procs, h.Attempt)
	e.mu.Unlock()
	if p != nil {
		p.end(runtime.Exit{Code: 137})
	}
	return nil
}

// List implements runtime.Runtime.
func (e *dock) List(context.Context) (map[ci.AttemptID]runtime.Handle, error) {
	if err := e.gate.pass(); err != nil {
		return nil, err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	all := map[ci.AttemptID]runtime.Handle{}
	for id, p := range e.procs {
		all[id] = runtime.Handle{Attempt: id, Runtime: executor, ID: string(id), Record: p.spec.Dir}
	}
	return all, nil
}

func (*dock) Sweep(context.Context) error { return nil }
func (*dock) CanAlias() bool              { return true }

func (*dock) Sample(context.Context, runtime.Handle) (ci.Usage, error) {
	return ci.Usage{}, ci.Errorf(ci.NotFound, "the sim measures nothing")
}
