package client

import (
	"math"
	"math/rand/v2"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/base/retry"
)

// After a failure, other members are preferred for failureCooldown. Each further failure doubles that, up to maxCooldown.
const (
	failureCooldown = 5 * time.Second
	maxCooldown     = time.Minute
)

// failure counts a member's failures since its last answer.
type failure struct {
	at    time.Time
	count int
}

func (f failure) inCooldown() bool {
	delays := retry.Backoff{Initial: failureCooldown, Max: maxCooldown}
	return f.count > 0 && time.Since(f.at) < delays.Delay(f.count-1)
}

// members tracks the known members and the current one. The client keeps a member until it fails, then picks another
// at random, so that a lost member's clients spread out. A learned address is only a fallback, because the client may
// be unable to reach or trust it: it is used while every given address is in its cooldown.
type members struct {
	mu      sync.Mutex
	given   []string // by the caller
	learned []string // from a member
	current string
	failed  map[string]failure
	asked   time.Time // when a member was last asked for the others
}

func newMembers(servers []string) *members {
	m := &members{failed: map[string]failure{}}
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

// isGiven reports whether the caller has configured the address.
func (m *members) isGiven(server string) bool { return slices.Contains(m.given, server) }

// pick returns the member for a call's next try. It avoids those that the call has already tried.
func (m *members) pick(tried ...string) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	var best []string
	bestRank := math.MaxInt
	for _, server := range m.all() {
		rank := m.rank(server, tried)
		if rank < bestRank {
			best = nil
			bestRank = rank
		}
		if rank == bestRank {
			best = append(best, server)
		}
	}
	switch {
	case m.failed[best[0]].inCooldown():
		m.current = slices.MinFunc(best, func(a, b string) int { return m.failed[a].at.Compare(m.failed[b].at) })
	case !slices.Contains(best, m.current):
		m.current = best[rand.IntN(len(best))]
	}
	return m.current
}

// alternatives returns the other members that are not in their cooldown.
func (m *members) alternatives(to string) []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.DeleteFunc(m.all(), func(server string) bool { return server == to || m.failed[server].inCooldown() })
}

// rank orders the members for pick. Lower is better.
func (m *members) rank(server string, tried []string) int {
	const learned, inCooldown, alreadyTried = 1, 2, 4
	rank := 0
	if !m.isGiven(server) {
		rank += learned
	}
	if m.failed[server].inCooldown() {
		rank += inCooldown
	}
	if slices.Contains(tried, server) {
		rank += alreadyTried
	}
	return rank
}

// fail records a member's failure. Those during its cooldown count once, because concurrent calls fail together.
func (m *members) fail(server string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f := m.failed[server]
	if !f.inCooldown() {
		f.count++
	}
	f.at = time.Now()
	m.failed[server] = f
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
