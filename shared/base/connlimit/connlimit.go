// Package connlimit bounds the connections of peers who have not shown yet who they
// are, without letting any of them shut the others out.
package connlimit

import (
	"net"
	"net/netip"
	"slices"
	"sync"
)

// Limiter holds connections of strangers, up to a number. Nobody is turned away: where
// there is no room, the address that holds most gives up the connection that has waited
// longest. So whoever opens many and says nothing only pushes out its own, and who comes
// from the same address and speaks at once is let in all the same.
type Limiter struct {
	most int

	mu   sync.Mutex
	held map[string][]*guest // by address, the longest waiting first
	size int
	last uint64
}

type guest struct {
	conn  net.Conn
	order uint64
	gone  bool
}

// New returns a limiter that holds so many connections at most.
func New(most int) *Limiter { return &Limiter{most: most, held: map[string][]*guest{}} }

// Add takes a connection in, and closes another one if need be. The caller says when it
// is no stranger's any more, or closed; more than once does no harm.
func (l *Limiter) Add(conn net.Conn) (done func()) {
	from := origin(conn.RemoteAddr())
	l.mu.Lock()
	var out *guest
	if l.size >= l.most {
		out = l.longest()
	}
	l.last++
	g := &guest{conn: conn, order: l.last}
	l.held[from] = append(l.held[from], g)
	l.size++
	l.mu.Unlock()
	if out != nil {
		_ = out.conn.Close() // whoever serves it hears of it
	}
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if !g.gone {
			l.drop(from, slices.Index(l.held[from], g))
		}
	}
}

// longest takes out the connection that gives way.
func (l *Limiter) longest() *guest {
	from := ""
	for a, held := range l.held {
		have := l.held[from]
		if len(held) > len(have) || len(held) == len(have) && held[0].order < have[0].order {
			from = a
		}
	}
	g := l.held[from][0]
	l.drop(from, 0)
	return g
}

func (l *Limiter) drop(from string, i int) {
	held := l.held[from]
	held[i].gone = true
	l.size--
	if len(held) == 1 {
		delete(l.held, from)
		return
	}
	l.held[from] = slices.Delete(held, i, i+1)
}

// hostBits is how much of an IPv6 address tells hosts apart: each has the rest for itself.
const hostBits = 64

// origin is what counts as one address.
func origin(a net.Addr) string {
	at, err := netip.ParseAddrPort(a.String())
	if err != nil {
		return a.String()
	}
	ip := at.Addr().Unmap()
	if ip.Is4() {
		return ip.String()
	}
	net, _ := ip.WithZone("").Prefix(hostBits) // every IPv6 address has one
	return net.String()
}
