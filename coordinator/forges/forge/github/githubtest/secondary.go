package githubtest

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
)

// GitHub's secondary rate limits. Its documentation does not list the requests that create content,
// so the double counts every write to a repository.
const (
	maxConcurrent    = 100
	pointsPerMinute  = 900 // of one endpoint
	pointsOfWrite    = 5
	contentPerMinute = 80
	contentPerHour   = 500
)

// window has the times of recent events, oldest first.
type window []time.Time

// wait returns how long it takes until at most limit events are within span.
func (w window) wait(limit int, span time.Duration) time.Duration {
	if len(w) <= limit {
		return 0
	}
	return max(0, time.Until(w[len(w)-limit-1].Add(span)))
}

// add appends n events, and forgets those older than span.
func (w window) add(n int, span time.Duration) window {
	first, _ := slices.BinarySearchFunc(w, time.Now().Add(-span), time.Time.Compare)
	return append(w[first:], slices.Repeat([]time.Time{time.Now()}, n)...)
}

// secondaryLimit counts a request, unless it exceeds a secondary limit. It then sets Retry-After and names the limit.
func (s *Server) secondaryLimit(r *request, route route) (exceeded string) {
	points, isContent := 1, false
	if route.method != http.MethodGet {
		points, isContent = pointsOfWrite, strings.HasPrefix(route.path, repoPath)
	}
	login, endpoint := r.caller.login, r.caller.login+" "+route.method+" "+route.path
	wait := s.windows[endpoint].wait(pointsPerMinute-points, time.Minute)
	contentWait := max(s.windows[login].wait(contentPerMinute-1, time.Minute), s.windows[login].wait(contentPerHour-1, time.Hour))
	switch {
	case s.inFlight.Load() > maxConcurrent:
		exceeded, wait = "concurrent requests", time.Minute
	case wait > 0:
		exceeded = "points of " + route.path
	case isContent && contentWait > 0:
		exceeded, wait = "content creation", contentWait
	default:
		s.windows[endpoint] = s.windows[endpoint].add(points, time.Minute)
		if isContent {
			s.windows[login] = s.windows[login].add(1, time.Hour)
		}
		return ""
	}
	r.header.Set("Retry-After", fmt.Sprint(int(wait.Seconds())+1))
	return exceeded
}
