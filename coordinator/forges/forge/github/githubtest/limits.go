package githubtest

import (
	"fmt"
	"net/http"
	"time"
)

// hourlyLimit is GitHub's primary rate limit for a user and for a small installation.
const hourlyLimit = 5000

func (s *Server) remaining(login string) int {
	if time.Since(s.windowStart) >= time.Hour {
		s.windowStart = time.Now()
		clear(s.used)
	}
	return max(s.hourlyLimit-s.used[login], 0)
}

// charge counts an authenticated request, unless its answer is 304, and sets the headers of the rate limit.
func (s *Server) charge(header http.Header, login string, code int) {
	if login == "" {
		return
	}
	if s.remaining(login) > 0 && code != http.StatusNotModified {
		s.used[login]++
	}
	header.Set("X-RateLimit-Limit", fmt.Sprint(s.hourlyLimit))
	header.Set("X-RateLimit-Remaining", fmt.Sprint(s.remaining(login)))
	header.Set("X-RateLimit-Reset", fmt.Sprint(s.windowStart.Add(time.Hour).Unix()))
}

// delayed returns the status with which a request fails because its token is new, or 0.
func (s *Server) delayed(token string) int {
	caller := s.tokens[token]
	if caller.delay == 0 {
		return 0
	}
	caller.delay--
	s.tokens[token] = caller
	return []int{http.StatusNotFound, http.StatusUnauthorized}[caller.delay%2]
}

// SetHourlyLimit replaces the limit of 5,000 requests, and starts a new hour.
func (s *Server) SetHourlyLimit(requests int) {
	defer s.lock()()
	s.hourlyLimit, s.windowStart = requests, time.Now()
	clear(s.used)
}

// DelayTokens makes the first requests with each new installation token fail with 401 or 404,
// as they can for some seconds on GitHub. It counts requests, so that a slow host changes nothing.
func (s *Server) DelayTokens(requests int) {
	defer s.lock()()
	s.tokenDelay = requests
}
