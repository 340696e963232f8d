package sim

import (
	"context"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
)

// fault is something that goes wrong, and how it ends.
type fault struct {
	name string
	// from and to bound how long it lasts.
	from, to time.Duration
	// begin returns how it ends; nil when there is nobody to do it to.
	begin func(w *world) (what string, end func())
}

// coordinatorFaults are those that clients feel.
var coordinatorFaults = []fault{
	{"leader cut off from the others", 1 * sec, 40 * sec, func(w *world) (string, func()) {
		return w.toLeader(func(c *coordinator) func() { return w.net.cut(w.between(c.host, w.hosts(false))...) })
	}},
	{"leader cut off from everybody", 1 * sec, 40 * sec, func(w *world) (string, func()) {
		return w.toLeader(func(c *coordinator) func() { return w.net.cut(w.between(c.host, w.hosts(true))...) })
	}},
	{"leader is not heard", 1 * sec, 20 * sec, func(w *world) (string, func()) {
		return w.toLeader(func(c *coordinator) func() { return w.net.cut(w.ways(c.host, w.hosts(true))...) })
	}},
	{"leader hears nobody", 1 * sec, 20 * sec, func(w *world) (string, func()) {
		return w.toLeader(func(c *coordinator) func() { return w.net.cut(w.waysTo(c.host, w.hosts(true))...) })
	}},
	{"follower cut off", 1 * sec, 60 * sec, func(w *world) (string, func()) {
		return w.toFollower(func(c *coordinator) func() { return w.net.cut(w.between(c.host, w.hosts(true))...) })
	}},
	{"leader crashes", 0, 20 * sec, func(w *world) (string, func()) {
		return w.toLeader(func(c *coordinator) func() { c.stop(true); return func() { c.start() } })
	}},
	{"leader stops", 0, 20 * sec, func(w *world) (string, func()) {
		return w.toLeader(func(c *coordinator) func() { c.stop(false); return func() { c.start() } })
	}},
	{"follower crashes", 0, 60 * sec, func(w *world) (string, func()) {
		return w.toFollower(func(c *coordinator) func() { c.stop(true); return func() { c.start() } })
	}},
	{"all coordinators crash", 0, 90 * sec, func(w *world) (string, func()) {
		w.every(func(c *coordinator) { c.stop(true) })
		return "", func() { w.every(func(c *coordinator) { c.start() }) }
	}},
	{"quorum is lost", 5 * sec, 90 * sec, func(w *world) (string, func()) {
		return w.toFollower(func(c *coordinator) func() {
			return w.net.cut(append(w.between(c.host, w.hosts(false)), w.between(w.other(c).host, w.hosts(false))...)...)
		})
	}},
	{"leader frozen", 1 * sec, 60 * sec, func(w *world) (string, func()) {
		return w.toLeader((*coordinator).freeze)
	}},
	{"follower frozen", 1 * sec, 60 * sec, func(w *world) (string, func()) {
		return w.toFollower((*coordinator).freeze)
	}},
}

// agentFaults are the rest.
var agentFaults = []fault{
	{"agent cut off, shorter than its lease", 1 * sec, 8 * sec, cutAgent(true, true)},
	{"agent cut off, longer than its lease", 20 * sec, 120 * sec, cutAgent(true, true)},
	{"agent is not heard", 2 * sec, 60 * sec, cutAgent(true, false)},
	{"agent hears nobody", 2 * sec, 60 * sec, cutAgent(false, true)},
	{"agent cut off from one coordinator", 5 * sec, 60 * sec, func(w *world) (string, func()) {
		c := w.coordinators[w.rng.IntN(3)]
		return w.toAgent(func(a *agent) func() { return w.net.cut(way{a.host, c.host}, way{c.host, a.host}) })
	}},
	{"agent killed", 0, 60 * sec, func(w *world) (string, func()) {
		return w.toAgent(func(a *agent) func() { a.kill(); return a.start })
	}},
	{"host of an agent reboots", 1 * sec, 120 * sec, func(w *world) (string, func()) {
		return w.toAgent(func(a *agent) func() { a.powerOff(); return a.start })
	}},
	{"agent frozen", 1 * sec, 60 * sec, func(w *world) (string, func()) {
		return w.toAgent((*agent).freeze)
	}},
	{"bucket away", 1 * sec, 60 * sec, func(w *world) (string, func()) {
		w.bucket.Down(true)
		return "", func() { w.bucket.Down(false) }
	}},
	{"zone of the leader lost", 5 * sec, 90 * sec, func(w *world) (string, func()) {
		a := w.agents[w.rng.IntN(len(w.agents))]
		return w.toLeader(func(c *coordinator) func() {
			zone := append(w.between(c.host, w.hosts(true)), w.between(a.host, w.hosts(false))...)
			return w.net.cut(zone...)
		})
	}},
}

const sec = time.Second

func cutAgent(out, in bool) func(w *world) (string, func()) {
	return func(w *world) (string, func()) {
		return w.toAgent(func(a *agent) func() {
			var ways []way
			if out {
				ways = append(ways, w.ways(a.host, w.hosts(false))...)
			}
			if in {
				ways = append(ways, w.waysTo(a.host, w.hosts(false))...)
			}
			return w.net.cut(ways...)
		})
	}
}

func (w *world) hosts(agents bool) (all []string) {
	for _, c := range w.coordinators {
		all = append(all, c.host)
	}
	if agents {
		for _, a := range w.agents {
			all = append(all, a.host)
		}
	}
	return all
}

func (w *world) ways(from string, to []string) (all []way) {
	for _, h := range to {
		if h != from {
			all = append(all, way{from, h})
		}
	}
	return all
}

func (w *world) waysTo(to string, from []string) (all []way) {
	for _, h := range from {
		if h != to {
			all = append(all, way{h, to})
		}
	}
	return all
}

func (w *world) between(host string, others []string) []way {
	return append(w.ways(host, others), w.waysTo(host, others)...)
}

func (w *world) toLeader(do func(c *coordinator) func()) (string, func()) {
	c := w.leader()
	if c == nil || c.disk.gate.isShut() {
		return "", nil
	}
	return c.host, do(c)
}

func (w *world) toFollower(do func(c *coordinator) func()) (string, func()) {
	l := w.leader()
	if l == nil {
		return "", nil
	}
	c := w.other(l)
	if c.up() == nil || c.disk.gate.isShut() {
		return "", nil
	}
	return c.host, do(c)
}

// other picks another coordinator.
func (w *world) other(than *coordinator) *coordinator {
	at := w.rng.IntN(2)
	for _, c := range w.coordinators {
		if c != than {
			if at == 0 {
				return c
			}
			at--
		}
	}
	return nil
}

func (w *world) toAgent(do func(a *agent) func()) (string, func()) {
	a := w.agents[w.rng.IntN(len(w.agents))]
	if a.gate.isShut() {
		return "", nil
	}
	return a.host, do(a)
}

// every does something to all coordinators at once; frozen ones go on first.
func (w *world) every(do func(c *coordinator)) {
	tasks := lifecycle.NewTasks(context.Background())
	for _, c := range w.coordinators {
		tasks.Go("coordinator "+c.host, func(context.Context) { do(c) })
	}
	if err := tasks.Wait(); err != nil {
		w.fail("%v", err)
	}
	_ = tasks.Stop()
}

// trouble makes one fault after the other, sometimes two at once, for d.
func (w *world) trouble(d time.Duration) (made map[string]int) {
	made = map[string]int{}
	for end := w.began.Add(d); time.Now().Before(end) && !w.failed(); {
		w.pass(w.span(2*sec, 25*sec))
		first := w.strike(made)
		if first == nil {
			continue
		}
		var second func()
		if w.rng.IntN(4) == 0 {
			w.pass(w.span(0, 5*sec))
			second = w.strike(made)
		}
		if second != nil && w.rng.IntN(2) == 0 {
			first, second = second, first
		}
		first()
		if second != nil {
			second()
		}
		w.check.look()
	}
	return made
}

// strike begins a fault and returns what lets it last and ends it.
func (w *world) strike(made map[string]int) (finish func()) {
	f := w.shape.faults[w.rng.IntN(len(w.shape.faults))]
	lasts := w.span(f.from, f.to)
	what, end := f.begin(w)
	if end == nil {
		return nil
	}
	made[f.name]++
	began := time.Now()
	w.note("%s %s, for %s", f.name, what, lasts.Round(time.Millisecond))
	w.check.look()
	return func() {
		w.pass(lasts - time.Since(began))
		end()
		w.note("over: %s %s", f.name, what)
		w.check.look()
	}
}

// span draws a duration.
func (w *world) span(from, to time.Duration) time.Duration {
	return from + time.Duration(w.rng.Int64N(int64(to-from)+1))
}

// pass lets time pass, and looks at everything meanwhile.
func (w *world) pass(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end) && !w.failed(); {
		sleep(min(5*sec, time.Until(end)))
		w.check.look()
	}
}
