package ratelimit

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
)

const (
	// hourlyWrites is GitHub's secondary limit on requests that create content. It also allows 80 a minute.
	hourlyWrites  = 500
	writesWarning = 420

	// GitHub allows 900 reads a minute of one endpoint, also if they return 304. A burst and a minute add up to 840.
	readBurst      = 300
	readsPerSecond = 9

	// defaultWait is what GitHub asks for when it names no time. It doubles with each further refusal.
	defaultWait = time.Minute
	// maxWait bounds the effect of a wrong header. GitHub's window is an hour.
	maxWait = time.Hour
)

// share is how much of the limits may be spent when a write is sent. The rest is reserved for higher priorities.
type share struct {
	// perMinute and perHour count the writes of all priorities. 0 is no limit.
	perMinute, perHour int
	// requests is the share of the hourly requests.
	requests float64
}

// shares has no hourly limit for results. GitHub does not say whether statuses count as content, and
// holding them back would block merges. They wait only once GitHub has refused one.
var shares = [Priorities]share{
	Result:   {perMinute: 75, requests: 1},
	Comment:  {perMinute: 60, perHour: 470, requests: 0.9},
	Start:    {perMinute: 45, perHour: 260, requests: 0.8},
	Progress: {perMinute: 30, perHour: 120, requests: 0.5},
}

// backgroundShare is the share of the hourly requests for Class.Background.
const backgroundShare = 0.5

// Limiter tracks the limits of one identity. It paces requests only once the forge has reported a limit,
// which Gitea and most GitHub Enterprise Servers never do. The zero value is ready for concurrent use.
type Limiter struct {
	mu sync.Mutex
	// quotas has the primary limits, by the header X-RateLimit-Resource.
	quotas map[string]*quota

	refusedAll    refusal
	refusedWrites [Priorities]refusal
	// writes has the times of the last hour's writes, oldest first.
	writes    []time.Time
	endpoints map[string]*rate.Limiter
}

// The resources of GitHub that Slipway uses. Each has its own primary limit.
const (
	restResource    = "core"
	graphQLResource = "graphql"
)

// quota is the primary limit of one resource, as of the latest response that had one.
type quota struct {
	limit, remaining int
	reset            time.Time
	exhausted        refusal
}

// spent reports whether more than a share of the hourly requests is used.
func (q *quota) spent(share float64, now time.Time) bool {
	return now.Before(q.reset) && float64(q.limit-q.remaining) > share*float64(q.limit)
}

func (l *Limiter) quota(resource string) *quota {
	if l.quotas == nil {
		l.quotas = map[string]*quota{}
	}
	if l.quotas[resource] == nil {
		l.quotas[resource] = &quota{}
	}
	return l.quotas[resource]
}

// resourceOf returns the resource that a request will count against.
func resourceOf(req *http.Request) string {
	if req.URL.Path == "/graphql" || req.URL.Path == "/api/graphql" {
		return graphQLResource
	}
	return restResource
}

// refusal is a limit that the forge has imposed.
type refusal struct {
	until time.Time
	wait  time.Duration // before until; 0 after a success
}

// Admit returns nil once a request may be sent. It delays reads that come too fast. If the
// request has to wait for longer, it returns a forge.ErrRateLimited without sending it.
func (l *Limiter) Admit(req *http.Request) error {
	endpoint, err := l.admit(req, time.Now())
	if err != nil || endpoint == nil {
		return err
	}
	if endpoint.Wait(req.Context()) != nil {
		if req.Context().Err() != nil {
			return fmt.Errorf("%w: %w", forge.ErrUnavailable, req.Context().Err())
		}
		return &forge.RateLimitError{Until: time.Now().Add(defaultWait)} // the wait would outlast the deadline
	}
	return nil
}

// admit counts a write, and returns the limiter that a read must pass, if any.
func (l *Limiter) admit(req *http.Request, now time.Time) (*rate.Limiter, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	q := l.quota(resourceOf(req))
	for _, refused := range []refusal{q.exhausted, l.refusedAll} {
		if now.Before(refused.until) {
			return nil, &forge.RateLimitError{Until: refused.until}
		}
	}
	class := ClassOf(req.Context())
	if class.Background != nil && q.spent(backgroundShare, now) {
		return nil, &forge.RateLimitError{Until: q.reset}
	}
	write, priority := isWrite(req), class.Writes
	if write {
		priority = class.writePriority()
	}
	if write || priority > Result {
		until := l.nextWrite(priority, now)
		if now.Before(until) {
			return nil, &WriteError{Priority: priority, Until: until}
		}
	}
	switch {
	case q.limit == 0:
		return nil, nil
	case write:
		l.writes = append(l.writesSince(now.Add(-time.Hour)), now)
		return nil, nil
	}
	return l.endpoint(req), nil
}

// isWrite leaves out the requests outside a repository, such as those for an App's tokens.
func isWrite(req *http.Request) bool {
	return req.Method != http.MethodGet && strings.Contains(req.URL.Path, "/repos/")
}

// nextWrite returns the earliest time for a write, which may be in the past.
func (l *Limiter) nextWrite(p Priority, now time.Time) time.Time {
	share := shares[p]
	times := []time.Time{l.belowCount(share.perMinute, time.Minute), l.belowCount(share.perHour, time.Hour)}
	for _, refused := range l.refusedWrites[:p+1] {
		times = append(times, refused.until)
	}
	rest := l.quota(restResource)
	if rest.spent(share.requests, now) {
		times = append(times, rest.reset)
	}
	return slices.MaxFunc(times, time.Time.Compare)
}

// belowCount returns from when on a window has fewer than count writes.
func (l *Limiter) belowCount(count int, window time.Duration) time.Time {
	if count == 0 || len(l.writes) < count {
		return time.Time{}
	}
	return l.writes[len(l.writes)-count].Add(window)
}

func (l *Limiter) writesSince(start time.Time) []time.Time {
	first, _ := slices.BinarySearchFunc(l.writes, start, time.Time.Compare)
	return l.writes[first:]
}

// endpoint returns the limiter for a request's route. A route is identified by the first element after
// the repository and by the number of elements, which merges some routes and splits only those with refs.
func (l *Limiter) endpoint(req *http.Request) *rate.Limiter {
	_, inRepos, _ := strings.Cut(req.URL.Path, "/repos/")
	elements := strings.Split(inRepos, "/")
	key := strconv.Itoa(min(len(elements), 5))
	if len(elements) > 2 {
		key += elements[2]
	}
	if l.endpoints == nil {
		l.endpoints = map[string]*rate.Limiter{}
	}
	if l.endpoints[key] == nil {
		l.endpoints[key] = rate.NewLimiter(readsPerSecond, readBurst)
	}
	return l.endpoints[key]
}

// Observe records what a response says about the limits. message is the text of an error response.
// It returns a forge.ErrRateLimited if the forge has refused the request because of a limit.
func (l *Limiter) Observe(req *http.Request, resp *http.Response, message string) error {
	now, header := time.Now(), resp.Header
	l.mu.Lock()
	defer l.mu.Unlock()
	q := l.quota(cmp.Or(header.Get("X-RateLimit-Resource"), resourceOf(req)))
	limit, limitErr := strconv.Atoi(header.Get("X-RateLimit-Limit"))
	remaining, remainingErr := strconv.Atoi(header.Get("X-RateLimit-Remaining"))
	if limitErr == nil && remainingErr == nil {
		q.limit, q.remaining = limit, remaining
		q.reset = now.Add(boundedWait(untilReset(header, now), defaultWait))
		usage := ClassOf(req.Context()).Background
		if usage != nil && resp.StatusCode != http.StatusNotModified {
			usage.Requests.Add(1)
		}
	}

	exhausted := remainingErr == nil && remaining == 0
	namesLimit := header.Get("Retry-After") != "" || strings.Contains(strings.ToLower(message), "rate limit")
	refused := resp.StatusCode == http.StatusTooManyRequests || (resp.StatusCode == http.StatusForbidden && (namesLimit || exhausted))
	onlyWrites, priority := isWrite(req) && !exhausted, ClassOf(req.Context()).writePriority()
	state := &l.refusedAll
	switch {
	case exhausted:
		state = &q.exhausted
	case onlyWrites:
		state = &l.refusedWrites[priority]
	}
	if !refused && !exhausted {
		state.wait, q.exhausted.wait = 0, 0
		return nil
	}

	asked := retryAfter(header, now)
	if asked == nil && exhausted {
		asked = untilReset(header, now)
	}
	if asked != nil || !now.Before(state.until) { // concurrent requests meet the same limit
		state.wait = boundedWait(asked, max(defaultWait, 2*state.wait))
		state.until = now.Add(state.wait)
	}
	switch {
	case !refused:
		return nil
	case onlyWrites:
		return &WriteError{Priority: priority, Until: state.until}
	}
	return &forge.RateLimitError{Until: state.until}
}

func boundedWait(asked *time.Duration, fallback time.Duration) time.Duration {
	if asked == nil {
		asked = &fallback
	}
	return min(max(*asked, time.Second), maxWait)
}

// retryAfter returns the wait that the header Retry-After asks for, or nil.
func retryAfter(header http.Header, now time.Time) *time.Duration {
	seconds, err := strconv.ParseInt(header.Get("Retry-After"), 10, 32)
	if err == nil {
		return new(time.Duration(seconds) * time.Second)
	}
	at, err := http.ParseTime(header.Get("Retry-After"))
	if err != nil {
		return nil
	}
	return new(at.Sub(serverTime(header, now)))
}

// untilReset returns the rest of the primary limit's window, or nil.
func untilReset(header http.Header, now time.Time) *time.Duration {
	reset, err := strconv.ParseInt(header.Get("X-RateLimit-Reset"), 10, 64)
	if err != nil {
		return nil
	}
	return new(time.Unix(reset, 0).Sub(serverTime(header, now)))
}

// serverTime prefers the response's Date, so that a wrong local clock does not matter.
func serverTime(header http.Header, now time.Time) time.Time {
	date, err := http.ParseTime(header.Get("Date"))
	if err != nil {
		return now
	}
	return date
}

// Budget returns the counts and times of a Budget, unless the forge has reported no limit.
func (l *Limiter) Budget() (Budget, bool) {
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	rest := l.quota(restResource)
	b := Budget{
		Requests: rest.limit, RequestsLeft: rest.limit,
		Writes: hourlyWrites, WritesLeft: max(0, hourlyWrites-len(l.writesSince(now.Add(-time.Hour)))),
	}
	if now.Before(rest.reset) {
		b.RequestsLeft, b.Reset = rest.remaining, rest.reset
	}
	for _, refused := range append(l.refusedWrites[:], l.refusedAll, rest.exhausted) {
		if refused.until.After(now) && refused.until.After(b.RefusedUntil) {
			b.RefusedUntil = refused.until
		}
	}
	return b, rest.limit > 0
}
