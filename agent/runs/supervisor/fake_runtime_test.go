package supervisor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

// fakeRuntime is an engine whose programs are functions. Like a real engine, it outlives the agent.
type fakeRuntime struct {
	w       *fixture
	program func(p *proc)

	prepareErr, startErr error
	prepareDelay         time.Duration
	logDelay             time.Duration // per log record
	waitDelay            time.Duration // between an exit and the return of Wait
	hangs                bool          // Start blocks until it is canceled
	record               string        // Handle.Record; set if the step has an init
	stuck                bool          // every Remove fails
	hungRemoval          ci.AttemptID  // Remove blocks for this attempt

	mu      sync.Mutex
	procs   map[ci.AttemptID]*proc
	removed int // containers removed
	runs    int // programs started
}

// proc is one container.
type proc struct {
	rt     *fakeRuntime
	spec   runtime.Spec
	term   chan string // receives the stop signal
	exited chan struct{}

	mu      sync.Mutex
	started bool
	exit    *runtime.Exit
	used    ci.Usage // returned by Sample
	log     []runtime.Record
	more    chan struct{} // closed and replaced with each line
}

func (p *proc) print(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := len(p.log) + 1
	p.log = append(p.log, runtime.Record{Time: time.Now(), Data: fmt.Appendf(nil, format, args...), Cursor: runtime.Cursor(strconv.Itoa(n))})
	close(p.more)
	p.more = make(chan struct{})
}

func (p *proc) end(e runtime.Exit) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.exit == nil {
		e.At = time.Now()
		p.exit = &e
		close(p.exited)
		close(p.more)
		p.more = make(chan struct{})
	}
}

// sleep returns false when the program was killed.
func (p *proc) sleep(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-p.exited:
		return false
	}
}

// env returns a variable of the program.
func (p *proc) env(name string) string {
	for _, kv := range p.spec.Env {
		if len(kv) > len(name) && kv[:len(name)+1] == name+"=" {
			return kv[len(name)+1:]
		}
	}
	return ""
}

// report atomically writes a file into the report directory.
func (p *proc) report(name, text string) {
	dir := p.env("SLIPWAY_REPORT_DIR")
	err := os.WriteFile(filepath.Join(dir, "."+name), []byte(text), 0o600)
	if err = errors.Join(err, os.Rename(filepath.Join(dir, "."+name), filepath.Join(dir, name))); err != nil {
		p.print("cannot report: %v", err)
	}
}

func (f *fakeRuntime) Prepare(ctx context.Context, s runtime.Spec) (runtime.Handle, error) {
	h := runtime.Handle{Attempt: s.Attempt, Runtime: "fake", ID: "c-" + string(s.Attempt), ImageDigest: "img@sha256:1", Record: f.record}
	return h, f.w.call(ctx, "Prepare", func() error {
		if !retry.Pause(ctx, f.prepareDelay) {
			return ctx.Err()
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.prepareErr != nil {
			return f.prepareErr
		}
		if f.procs[s.Attempt] == nil {
			if f.w.prepared != nil {
				f.w.prepared()
			}
			f.procs[s.Attempt] = &proc{rt: f, spec: s, term: make(chan string, 1), exited: make(chan struct{}), more: make(chan struct{})}
		}
		return nil
	})
}

func (f *fakeRuntime) find(h runtime.Handle) (*proc, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if p := f.procs[h.Attempt]; p != nil && h.ID == "c-"+string(h.Attempt) {
		return p, nil
	}
	return nil, fmt.Errorf("no such container: %q", h.ID)
}

func (f *fakeRuntime) Start(ctx context.Context, h runtime.Handle) error {
	return f.w.call(ctx, "Start", func() error {
		if f.hangs {
			<-ctx.Done()
			return ctx.Err()
		}
		if f.startErr != nil {
			return f.startErr
		}
		p, err := f.find(h)
		if err != nil {
			return err
		}
		if !f.w.isAccepted(h.Attempt) {
			f.w.t.Error("user code starts before the accept is committed")
		}
		if f.w.mu.Lock(); p.env("AWS_ACCESS_KEY_ID") != f.w.keys[h.Attempt] {
			f.w.t.Error("user code starts with a key that opens no door")
		}
		f.w.mu.Unlock()
		p.mu.Lock()
		defer p.mu.Unlock()
		if !p.started {
			p.started = true
			f.mu.Lock()
			f.runs++
			f.mu.Unlock()
			f.w.programs.Go("program", func(context.Context) { f.program(p) })
		}
		return nil
	})
}

func (f *fakeRuntime) Wait(ctx context.Context, h runtime.Handle) (runtime.Exit, error) {
	var exit runtime.Exit
	err := f.w.call(ctx, "Wait", func() error {
		p, err := f.find(h)
		if err != nil {
			return err
		}
		p.mu.Lock()
		notStarted := !p.started && p.exit == nil
		p.mu.Unlock()
		if notStarted || f.hangs {
			return ci.Errorf(ci.Conflict, "it was not started")
		}
		select {
		case <-p.exited:
			if !retry.Pause(ctx, f.waitDelay) {
				return ctx.Err()
			}
			exit = *p.exit
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	return exit, err
}

// Sample is not a kill point, because no transition depends on it.
func (f *fakeRuntime) Sample(_ context.Context, h runtime.Handle) (ci.Usage, error) {
	p, err := f.find(h)
	if err != nil {
		return ci.Usage{}, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.used == (ci.Usage{}) {
		return ci.Usage{}, ci.Errorf(ci.NotFound, "nothing is counted")
	}
	return p.used, nil
}

func (p *proc) use(u ci.Usage) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.used = u
}

func (f *fakeRuntime) Logs(ctx context.Context, h runtime.Handle, since runtime.Cursor, sink runtime.Sink) error {
	return f.w.call(ctx, "Logs", func() error {
		p, err := f.find(h)
		if err != nil {
			return err
		}
		at, _ := strconv.Atoi(string(since))
		for {
			p.mu.Lock()
			lines, more, exited := p.log[at:], p.more, p.exit != nil
			p.mu.Unlock()
			for _, r := range lines {
				if !retry.Pause(ctx, f.logDelay) {
					return ctx.Err()
				}
				if err := sink.Write(r); err != nil {
					return err
				}
				at++
			}
			if exited {
				return nil
			}
			select {
			case <-more:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	})
}

func (f *fakeRuntime) Stop(ctx context.Context, h runtime.Handle, signal string, grace time.Duration) error {
	return f.w.call(ctx, "Stop", func() error {
		p, err := f.find(h)
		if err != nil {
			return err
		}
		if f.hangs {
			return nil
		}
		select {
		case p.term <- signal:
		default: // already signaled
		}
		select {
		case <-p.exited:
		case <-time.After(grace):
			p.end(runtime.Exit{Code: 137})
		case <-ctx.Done():
			return ctx.Err()
		}
		return nil
	})
}

func (f *fakeRuntime) Remove(ctx context.Context, h runtime.Handle) error {
	return f.w.call(ctx, "Remove", func() error {
		h.ID = "c-" + string(h.Attempt) // the name is enough
		if h.Attempt == f.hungRemoval {
			<-ctx.Done()
			return ctx.Err()
		}
		if f.stuck {
			return errors.New("device or resource busy")
		}
		p, err := f.find(h)
		if err != nil {
			return nil //nolint:nilerr // what is gone is removed
		}
		p.end(runtime.Exit{Code: 137})
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.procs, h.Attempt)
		f.removed++
		return nil
	})
}

func (f *fakeRuntime) Sweep(context.Context) error { return nil }

func (f *fakeRuntime) CanAlias() bool { return true }

func (f *fakeRuntime) List(ctx context.Context) (map[ci.AttemptID]runtime.Handle, error) {
	all := map[ci.AttemptID]runtime.Handle{}
	err := f.w.call(ctx, "List", func() error {
		f.mu.Lock()
		defer f.mu.Unlock()
		for id := range f.procs {
			all[id] = runtime.Handle{Attempt: id, Runtime: "fake", ID: "c-" + string(id)}
		}
		return nil
	})
	return all, err
}
