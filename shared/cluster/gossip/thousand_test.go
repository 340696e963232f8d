//go:build bench

package gossip

import (
	"context"
	"fmt"
	"net"
	"os"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
)

// TestThousandNodes measures a fleet of real memberlist nodes in one process, with
// the timings of a LAN, over a network in memory and in virtual time, so that the
// machine's other work has no part in it: how long from a node's start until a
// coordinator sees it and it sees a coordinator, what a node costs while nothing
// happens, and how long the halves of a fleet that was split take to find each other.
// `make bench-gossip` runs it; GOSSIP_NODES sets how many.
//
//test:suite scale
func TestThousandNodes(t *testing.T) {
	debug.SetGCPercent(800) // the figures are in virtual time, so this only shortens the run
	debug.SetMemoryLimit(3 << 30)
	n := 1000
	if text := os.Getenv("GOSSIP_NODES"); text != "" {
		if _, err := fmt.Sscan(text, &n); err != nil {
			t.Fatal(err)
		}
	}
	synctest.Test(t, func(t *testing.T) {
		f := &fleet{t: t, tasks: lifecycle.NewTasks(context.Background()), ether: &ether{}}
		f.measure(n)
		if err := f.tasks.Stop(); err != nil {
			t.Error(err)
		}
		// A probe in flight outlives its node until it times out, and virtual time stops when this function returns.
		<-time.After(time.Minute)
	})
}

func (f *fleet) measure(n int) {
	for i := range coordinators {
		f.start(fmt.Sprintf("c%d", i), "coordinator")
	}
	w := f.watch()
	f.grow(n-coordinators-single, time.Second/perSecond)
	f.whole(n - single)
	f.t.Logf("%d nodes, %d started a second: start to schedulable %s; each knows all after %s", n-single, perSecond, f.quantiles(), w)

	f.times = nil
	for range single {
		f.grow(1, 0)
	}
	f.t.Logf("%d more, one by one: start to schedulable %s", single, f.quantiles())
	f.whole(n)

	<-time.After(settled)
	w = f.watch()
	<-time.After(idleFor)
	cpu := w.spent().Seconds() / idleFor.Seconds()
	f.t.Logf("idle: %.3f %% of a core for each node, %.0f %% for all %d", cpu*100/float64(n), cpu*100, n)

	w = f.watch()
	f.ether.split.Store(true)
	f.await("each half without the other", func(_ *Gossip, here int) bool { return here <= (n+1)/2 })
	f.t.Logf("split into halves: each has given up the other after %s", w)
	w = f.watch()
	f.ether.split.Store(false)
	f.whole(n)
	f.t.Logf("healed: each knows all after %s", w)
}

// watch is a stopwatch of virtual time and of the processor's.
type watch struct {
	began time.Time
	cpu   time.Duration
}

func (f *fleet) watch() watch { return watch{time.Now(), spent()} }

func (w watch) spent() time.Duration { return spent() - w.cpu }

func (w watch) String() string {
	return fmt.Sprintf("%s (%.1f s of processor in all)", time.Since(w.began).Round(100*time.Millisecond), w.spent().Seconds())
}

const (
	coordinators  = 3
	perSecond     = 50 // nodes that start in a second: as fast as a cloud gives them
	single        = 20 // nodes that start one by one
	settled       = 30 * time.Second
	idleFor       = 30 * time.Second
	benchPatience = 15 * time.Minute
)

type fleet struct {
	t     *testing.T
	tasks *lifecycle.Tasks
	ether *ether
	nodes []*Gossip
	times []time.Duration // from start to schedulable

	mu    sync.Mutex
	first []string // gossip addresses of the coordinators
}

// start starts a node; the first ones are the coordinators, through which all join.
func (f *fleet) start(name, role string) *Gossip {
	f.t.Helper()
	cfg := config(name)
	cfg.Meta.Role = role
	if role == "coordinator" {
		cfg.Meta.NodeAddr = "127.0.0.1:1"
	}
	cfg.Seeds = f.seeds
	l := f.ether.link(len(f.nodes))
	cfg.tune = func(mc *memberlist.Config) {
		lan := memberlist.DefaultLANConfig()
		lan.Name, lan.Label, lan.SecretKey, lan.DeadNodeReclaimTime = mc.Name, mc.Label, mc.SecretKey, mc.DeadNodeReclaimTime
		lan.Delegate, lan.Events, lan.Conflict, lan.Logger = mc.Delegate, mc.Events, mc.Conflict, mc.Logger
		lan.EnableCompression = mc.EnableCompression
		lan.Transport = l
		*mc = *lan
	}
	g, err := Start(cfg)
	if err != nil {
		f.t.Fatal(err)
	}
	f.nodes = append(f.nodes, g)
	if role == "coordinator" {
		f.mu.Lock()
		f.first = append(f.first, g.Addr())
		f.mu.Unlock()
	}
	f.tasks.Go(name, func(ctx context.Context) {
		<-ctx.Done()
		_ = g.Close() // nobody has to hear a farewell
	})
	f.tasks.Go(name, func(ctx context.Context) { joinOn(ctx, g) })
	return g
}

// seeds are the coordinators.
func (f *fleet) seeds() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.first)
}

// joinOn is Run without its farewell: a thousand of them take a minute.
func joinOn(ctx context.Context, g *Gossip) {
	for {
		g.join()
		wait := rejoin
		if g.size() < 2 {
			wait = rejoinAlone
		}
		timer := time.NewTimer(wait)
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return
		}
	}
}

// grow starts agents, one after each pause, and waits until each sees a coordinator
// and a coordinator sees it.
func (f *fleet) grow(n int, pause time.Duration) {
	f.t.Helper()
	waiting := map[*Gossip]time.Time{}
	next, end := time.Now(), time.Now().Add(benchPatience)
	for ; n > 0 || len(waiting) > 0; <-time.After(5 * time.Millisecond) {
		if time.Now().After(end) {
			f.t.Fatalf("%d nodes do not get in", len(waiting))
		}
		for ; n > 0 && !time.Now().Before(next); n-- {
			next = next.Add(pause)
			began := time.Now()
			waiting[f.start(fmt.Sprintf("a%04d", len(f.nodes)), "agent")] = began
		}
		for g, began := range waiting {
			if f.sees(f.nodes[0], g) && slices.ContainsFunc(f.nodes[:coordinators], func(c *Gossip) bool { return f.sees(g, c) }) {
				f.times = append(f.times, time.Since(began))
				delete(waiting, g)
			}
		}
	}
}

func (f *fleet) sees(a, b *Gossip) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	_, ok := a.members[b.list.LocalNode().Name]
	return ok
}

// whole waits until each node knows all.
func (f *fleet) whole(n int) {
	f.t.Helper()
	f.await("a whole fleet", func(_ *Gossip, here int) bool { return here == n })
}

func (f *fleet) await(what string, ok func(g *Gossip, here int) bool) {
	f.t.Helper()
	for end := time.Now().Add(benchPatience); ; <-time.After(50 * time.Millisecond) {
		i := slices.IndexFunc(f.nodes, func(g *Gossip) bool { return !ok(g, g.size()) })
		if i < 0 {
			return
		}
		if time.Now().After(end) {
			f.t.Fatalf("%s: not within %s: %s knows %d", what, benchPatience, f.nodes[i].cfg.NodeName, f.nodes[i].size())
		}
	}
}

func (f *fleet) quantiles() string {
	slices.Sort(f.times)
	at := func(q float64) time.Duration { return f.times[int(q*float64(len(f.times)-1))].Round(time.Millisecond) }
	return fmt.Sprintf("p50 %s, p95 %s, max %s of %d", at(0.5), at(0.95), at(1), len(f.times))
}

// spent is the processor time of this process.
func spent() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // cannot fail for oneself
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// ether carries packets and streams between nodes of one process. When split, it
// loses what goes from one half to the other.
type ether struct {
	split atomic.Bool
	links sync.Map // by address: *link
}

// link is a node's transport.
type link struct {
	ether   *ether
	side    int
	addr    *net.TCPAddr
	packets chan *memberlist.Packet
	streams chan net.Conn
	down    atomic.Bool
}

func (e *ether) link(n int) *link {
	l := &link{
		ether: e, side: n % 2, addr: &net.TCPAddr{IP: net.IPv4(10, 0, byte(n>>8), byte(n)), Port: 7946},
		packets: make(chan *memberlist.Packet, 4096), streams: make(chan net.Conn, 64),
	}
	e.links.Store(l.addr.String(), l)
	return l
}

// to finds the node at an address, unless it is beyond the split.
func (l *link) to(addr string) *link {
	found, ok := l.ether.links.Load(addr)
	if !ok || l.ether.split.Load() && found.(*link).side != l.side {
		return nil
	}
	return found.(*link)
}

func (l *link) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return l.addr.IP, l.addr.Port, nil
}

func (l *link) WriteTo(b []byte, addr string) (time.Time, error) {
	now := time.Now()
	if to := l.to(addr); to != nil {
		select {
		case to.packets <- &memberlist.Packet{Buf: slices.Clone(b), From: l.addr, Timestamp: now}:
		default: // as a full socket does
		}
	}
	return now, nil
}

func (l *link) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	return l.WriteTo(b, a.Addr)
}

func (l *link) DialTimeout(addr string, d time.Duration) (net.Conn, error) {
	if to := l.to(addr); to != nil {
		here, there := net.Pipe()
		select {
		case to.streams <- there:
			if to.down.Load() {
				to.drain()
			}
			return here, nil
		default:
			return nil, syscall.ECONNREFUSED
		}
	}
	<-time.After(d)
	return nil, syscall.ETIMEDOUT
}

func (l *link) DialAddressTimeout(a memberlist.Address, d time.Duration) (net.Conn, error) {
	return l.DialTimeout(a.Addr, d)
}

func (l *link) PacketCh() <-chan *memberlist.Packet { return l.packets }
func (l *link) StreamCh() <-chan net.Conn           { return l.streams }

func (l *link) Shutdown() error {
	l.down.Store(true)
	l.drain()
	return nil
}

// drain closes what nobody will serve any more.
func (l *link) drain() {
	for {
		select {
		case c := <-l.streams:
			_ = c.Close()
		default:
			return
		}
	}
}
