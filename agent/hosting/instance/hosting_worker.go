package instance

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/client"

	"github.com/slipway-ci/slipway/agent/identity/mask"
	"github.com/slipway-ci/slipway/agent/network/proxy/table"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
	"github.com/slipway-ci/slipway/shared/service"
)

// temporary marks an error that delays an instance without failing it.
type temporary struct{ error }

func (t temporary) Unwrap() error { return t.error }

func isTemporary(err error) bool {
	_, marked := errors.AsType[temporary](err)
	return marked || client.IsErrConnectionFailed(err)
}

func newBackoff(limit time.Duration) *retry.Backoff {
	return &retry.Backoff{Initial: 250 * time.Millisecond, Max: limit, Jitter: 0.2}
}

// worker drives one instance. Only its goroutine acts on the container.
type worker struct {
	m       *Manager
	id      service.InstanceID
	key     service.Key
	log     *slog.Logger
	started bool // guarded by Manager.mu

	client clientLink // of a one-off command

	saving sync.Mutex // orders writes of the record
	// pausing is locked while a backup pauses the container. Health checks, commands and a stop wait for it.
	pausing sync.RWMutex

	mu        sync.Mutex
	rec       record
	masker    *mask.Masker
	assigned  bool
	dismissed bool
	ip        netip.Addr // valid while the container runs
	draining  bool
	paused    bool // by a backup
	pursuing  goal
	interrupt context.CancelFunc // ends the pursuit of that goal
}

// goal is what a worker works towards. A change interrupts it.
type goal struct {
	want   service.Want
	image  string // while preparing
	retire bool   // the instance is stopped and no longer assigned
}

func newWorker(m *Manager, rec record, assigned bool) *worker {
	a := &rec.Assignment
	return &worker{
		m: m, id: a.ID, key: a.Key, log: m.cfg.Log.With("service", a.Key, "instance", a.ID),
		rec: rec, masker: newMasker(rec.Secrets), assigned: assigned, interrupt: func() {},
		client: clientLink{arrived: make(chan struct{})},
	}
}

func newMasker(secrets map[string][]byte) *mask.Masker {
	var values []string
	for _, v := range secrets {
		values = append(values, string(v))
	}
	return mask.New(append(values, hostnet.Current().Secrets()...)...)
}

// running reports whether a state implies a running container.
func running(s service.State) bool {
	return s == service.StateStarting || s == service.StateHealthy || s == service.StateUnhealthy
}

const unobservedExit = "the container stopped while the agent was not running"

// resume corrects a loaded record whose container stopped while no agent was running.
func (w *worker) resume() {
	w.mu.Lock()
	defer w.mu.Unlock()
	a, status := &w.rec.Assignment, &w.rec.Status
	w.draining = a.Want == service.WantStop || a.Want == service.WantKeep
	if !a.Task && !w.ip.IsValid() && running(status.State) {
		status.State, status.Message = service.StateRestarting, unobservedExit
		status.Restarted(time.Now(), unobservedExit)
	}
}

// goal derives the goal from the assignment. The caller holds mu.
func (w *worker) goal() goal {
	switch a := &w.rec.Assignment; {
	case w.dismissed || !w.assigned && !w.rec.Created || a.Want == service.WantStop:
		return goal{want: service.WantStop, retire: !w.assigned && w.rec.Status.State == service.StateStopped}
	case a.Want == service.WantPrepare && w.rec.Created:
		return goal{want: service.WantRun} // a restored snapshot is behind this host
	case a.Want == service.WantPrepare:
		return goal{want: a.Want, image: a.Image}
	default:
		return goal{want: a.Want}
	}
}

// steer applies a change from the manager.
func (w *worker) steer(change func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change()
	if w.goal() != w.pursuing {
		w.interrupt()
	}
}

func (w *worker) assign(a service.Assignment) {
	w.steer(func() { w.rec.Assignment, w.assigned, w.dismissed = a, true, false })
}

func (w *worker) unassign() { w.steer(func() { w.assigned = false }) }

// dismiss ignores an instance that is assigned: the answer may be older than the assignment.
func (w *worker) dismiss() { w.steer(func() { w.dismissed = !w.assigned }) }

func (w *worker) isAssigned() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.assigned
}

func (w *worker) snapshot() record {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.rec
}

// update changes the record and stores it.
func (w *worker) update(change func(*record)) error {
	w.saving.Lock()
	defer w.saving.Unlock()
	w.mu.Lock()
	change(&w.rec)
	rec := w.rec
	w.mu.Unlock()
	signal(w.m.changed)
	return w.m.store.save(&rec)
}

// note is update for a change that may be lost: a full disk must not stop a service.
func (w *worker) note(change func(*record)) {
	if err := w.update(change); err != nil {
		w.log.Warn("the instance's state may be lost on restart", "error", err)
	}
}

func (w *worker) setState(state service.State, message string) {
	message = truncate(w.currentMasker().String(message), service.MaxMessage)
	if old := w.snapshot().Status; old.State == state && old.Message == message {
		return
	} else if old.State != state {
		w.log.Info("instance state changed", "state", state, "message", message)
	}
	w.note(func(r *record) {
		r.Status.State, r.Status.Message = state, message
		r.WasHealthy = r.WasHealthy || state == service.StateHealthy
	})
}

func (w *worker) setWarnings(all []string) {
	var lines []string
	for _, text := range all {
		lines = append(lines, strings.Join(strings.Fields(w.currentMasker().String(text)), " "))
	}
	if text := truncate(strings.Join(lines, "\n"), service.MaxMessage); text != w.snapshot().Status.Warnings {
		w.note(func(r *record) { r.Status.Warnings = text })
	}
}

// exitReason returns the masked first line of why a container ended.
func (w *worker) exitReason(ending string) string {
	line, _, _ := strings.Cut(w.currentMasker().String(ending), "\n")
	return truncate(line, service.MaxExitReason)
}

func (w *worker) currentMasker() *mask.Masker {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.masker
}

// truncate returns valid UTF-8 of at most limit bytes.
func truncate(text string, limit int) string {
	text = strings.ToValidUTF8(text, "\uFFFD")
	if len(text) <= limit {
		return text
	}
	return strings.ToValidUTF8(text[:limit-len("...")], "") + "..."
}

// route sets what the proxy is told about the container.
func (w *worker) route(ip netip.Addr, draining bool) {
	w.mu.Lock()
	w.ip, w.draining = ip, draining
	w.mu.Unlock()
	signal(w.m.router.dirty)
	signal(w.m.egress.dirty)
}

func (w *worker) endpoint() (table.Instance, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	a := &w.rec.Assignment
	return table.Instance{
		ID: w.id, Key: w.key, IP: w.ip, Port: a.Config.Port, Protocol: a.Config.Protocol, Draining: w.draining, Paused: w.paused,
		Unhealthy: w.rec.Status.State == service.StateUnhealthy || w.rec.Status.State == service.StateRestarting ||
			w.rec.Status.State == service.StateStarting && w.rec.WasHealthy,
	}, w.ip.IsValid() && !a.Task
}

// run pursues one goal after another, until the instance is retired or ctx ends.
func (w *worker) run(ctx context.Context) {
	for ctx.Err() == nil {
		pursuit, interrupt := context.WithCancel(ctx)
		w.mu.Lock()
		w.pursuing, w.interrupt = w.goal(), interrupt
		want := w.pursuing.want
		w.mu.Unlock()
		w.note(func(*record) {})
		reached := w.pursue(scope{pursuit, ctx}, want)
		if reached && want == service.WantStop && w.m.retire(w) {
			interrupt()
			return
		}
		<-pursuit.Done()
		interrupt()
	}
}

// scope is the context of a goal. Engine calls that create or start something use agent
// instead: the engine completes a canceled request, possibly after the next goal's clean-up.
type scope struct {
	context.Context                 //nolint:containedctx // it is a context itself
	agent           context.Context //nolint:containedctx // see above
}

// pursue retries until the goal is reached, or returns false when ctx ends.
func (w *worker) pursue(ctx scope, want service.Want) bool {
	failures, delays := newBackoff(30*time.Second), newBackoff(2*time.Second)
	for {
		rec := w.snapshot()
		a := &rec.Assignment
		var err error
		switch {
		case want == service.WantStop:
			err = w.stop(ctx, a)
		case want == service.WantKeep:
			err = w.keep(ctx, a)
		case want == service.WantPrepare:
			if _, err = w.prepare(ctx, a); err == nil {
				w.setState(service.StatePrepared, "")
			}
		case a.Task:
			err = w.runTask(ctx, a)
		default:
			err = w.serve(ctx, a)
		}
		if err == nil || ctx.Err() != nil {
			return err == nil
		}
		pause := delays
		if isTemporary(err) {
			w.setState(w.snapshot().Status.State, err.Error())
		} else {
			pause = failures
			w.setState(service.StateFailed, err.Error())
		}
		if !retry.Pause(ctx, pause.Next()) {
			return false
		}
	}
}

// environment returns the container's variables, secrets included.
func environment(a *service.Assignment, secrets map[string][]byte) (env []string) {
	vars := map[string]string{}
	maps.Copy(vars, a.Env)
	for variable, name := range a.Config.Secrets {
		vars[variable] = string(secrets[name])
	}
	for variable, value := range a.Config.Composed {
		vars[variable] = value.Render(secrets)
	}
	if _, set := vars["TERM"]; a.Terminal && !set {
		vars["TERM"] = "xterm"
	}
	for _, name := range slices.Sorted(maps.Keys(vars)) {
		env = append(env, name+"="+vars[name])
	}
	return env
}
