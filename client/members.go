package client

import (
	"math/rand/v2"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"
)

// failureCooldown is how long other members are preferred to one that failed.
const failureCooldown = 5 * time.Second

// members tracks the known members and the current one. The client keeps a member until it fails, then picks another
// at random, so that a lost member's clients spread out.
type members struct {
	mu      sync.Mutex
	given   []string // by the caller
	learned []string // from a member
	current string
	failed  map[string]time.Time
	asked   time.Time // when a member was last asked for the others
}

func newMembers(servers []string) *members {
	m := &members{failed: map[string]time.Time{}}
	for _, s := range servers {
		if s = strings.TrimRight(s, "/"); !slices.Contains(m.given, s) {
			m.given = append(m.given, s)
		}
	}
	m.current = m.given[0]
	return m
}

func (m *members) all() []string { return append(slices.Clone(m.given), m.learned...) }

func (m *members) list() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.all()
}

func (m *members) pick() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.current
}

// fail records a member's failure; the next pick is another, if there is one.
func (m *members) fail(server string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.failed[server] = time.Now()
	if m.current != server {
		return // another call has moved on already
	}
	var fresh, others []string
	for _, s := range m.all() {
		if s == server {
			continue
		}
		others = append(others, s)
		if time.Since(m.failed[s]) > failureCooldown {
			fresh = append(fresh, s)
		}
	}
	switch {
	case len(fresh) > 0:
		m.current = fresh[rand.IntN(len(fresh))]
	case len(others) > 0:
		m.current = slices.MinFunc(others, func(a, b string) int { return m.failed[a].Compare(m.failed[b]) })
	}
}

// avoid makes the next pick a member that is not in failed, if there is one. A slow call can outlast failureCooldown.
func (m *members) avoid(failed []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	others := slices.DeleteFunc(m.all(), func(s string) bool { return slices.Contains(failed, s) })
	if len(others) > 0 && slices.Contains(failed, m.current) {
		m.current = others[rand.IntN(len(others))]
	}
}

// succeed clears a member's recorded failure.
func (m *members) succeed(server string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.failed, server)
}

// learn replaces the discovered members. If all configured servers use TLS, it ignores members that do not, because
// they would receive the token in cleartext.
func (m *members) learn(servers []string, only bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.asked = time.Now()
	if only {
		return
	}
	secure := !slices.ContainsFunc(m.given, func(s string) bool { return strings.HasPrefix(s, "http://") })
	var learned []string
	for _, s := range servers {
		s = strings.TrimRight(s, "/")
		if CheckURL(s) != nil || secure && !strings.HasPrefix(s, "https://") || slices.Contains(m.given, s) || slices.Contains(learned, s) {
			continue
		}
		learned = append(learned, s)
	}
	if len(learned) == 0 && len(servers) == 0 {
		return // an empty list does not erase the members discovered earlier
	}
	m.learned = learned
	if all := m.all(); !slices.Contains(all, m.current) {
		m.current = all[0]
	}
}

// due reports whether it is time to ask for the members again, and notes that it
// is being done.
func (m *members) due(every time.Duration) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.asked) < every {
		return false
	}
	m.asked = time.Now()
	return true
}

func (m *members) local() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return !slices.ContainsFunc(m.all(), func(s string) bool { return !loopback(s) })
}

func loopback(server string) bool {
	u, err := url.Parse(server)
	if err != nil {
		return false
	}
	ip := net.ParseIP(u.Hostname())
	return u.Hostname() == "localhost" || ip != nil && ip.IsLoopback()
}
