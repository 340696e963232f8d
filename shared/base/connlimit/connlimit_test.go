package connlimit

import (
	"net"
	"testing"
)

// conn is a connection from an address that knows whether it was closed.
type conn struct {
	net.Conn
	from   string
	closed bool
}

func (c *conn) RemoteAddr() net.Addr { return addr(c.from) }
func (c *conn) Close() error         { c.closed = true; return nil }

type addr string

func (addr) Network() string  { return "tcp" }
func (a addr) String() string { return string(a) }

func TestTheMostCrowdedAddressGivesWay(t *testing.T) {
	t.Parallel()
	l := New(4)
	var conns []*conn
	var done []func()
	add := func(from string) {
		c := &conn{from: from}
		conns, done = append(conns, c), append(done, l.Add(c))
	}
	closed := func(want ...int) {
		t.Helper()
		gone := map[int]bool{}
		for _, i := range want {
			gone[i] = true
		}
		for i, c := range conns {
			if c.closed != gone[i] {
				t.Errorf("connection %d from %s: closed is %v", i, c.from, c.closed)
			}
		}
	}
	add("10.0.0.1:1")
	for range 3 {
		add("10.0.0.9:1")
	}
	closed()
	add("10.0.0.2:1") // another host: the crowd's longest goes
	closed(1)
	add("10.0.0.9:2") // one of the crowd: the next of its own
	closed(1, 2)
	done[0]()
	done[0]()
	done[1]() // it was closed before
	add("10.0.0.3:1")
	closed(1, 2)
	add("10.0.0.4:1")
	closed(1, 2, 3)
	add("10.0.0.5:1") // all have one: the longest of all
	closed(1, 2, 3, 4)
	for _, d := range done {
		d()
	}
	if l.size != 0 || len(l.held) != 0 {
		t.Errorf("%d are left: %v", l.size, l.held)
	}
}

func TestOrigin(t *testing.T) {
	t.Parallel()
	for from, want := range map[string]string{
		"10.0.0.1:80":             "10.0.0.1",
		"[::ffff:10.0.0.1]:80":    "10.0.0.1",
		"[2001:db8:1:2::7]:80":    "2001:db8:1:2::/64",
		"[2001:db8:1:2:9::8]:443": "2001:db8:1:2::/64",
		"[fe80::1%eth0]:80":       "fe80::/64",
		"pipe":                    "pipe",
	} {
		if got := origin(addr(from)); got != want {
			t.Errorf("%s is of %s, want %s", from, got, want)
		}
	}
}
