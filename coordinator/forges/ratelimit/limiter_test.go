package ratelimit_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/ratelimit"
)

func request(ctx context.Context, method string, p ratelimit.Priority) *http.Request {
	return httptest.NewRequestWithContext(ratelimit.WithClass(ctx, ratelimit.Class{Writes: p}), method, "https://api.github.test/repos/acme/api/pulls", nil)
}

func response(code, remaining int) *http.Response {
	header := http.Header{}
	header.Set("X-RateLimit-Limit", "5000")
	header.Set("X-RateLimit-Remaining", fmt.Sprint(remaining))
	header.Set("X-RateLimit-Reset", fmt.Sprint(time.Now().Add(time.Hour).Unix()))
	return &http.Response{StatusCode: code, Header: header}
}

// metered returns a limiter whose forge has reported a limit.
func metered(t *testing.T, remaining int) *ratelimit.Limiter {
	l := &ratelimit.Limiter{}
	if err := l.Observe(request(t.Context(), http.MethodGet, ratelimit.Result), response(http.StatusOK, remaining), ""); err != nil {
		t.Fatal(err)
	}
	return l
}

// admitted lists what a limiter admits: a read, and a write of each priority.
func admitted(t *testing.T, l *ratelimit.Limiter) string {
	var names []string
	if l.Admit(request(t.Context(), http.MethodGet, ratelimit.Result)) == nil {
		names = append(names, "read")
	}
	for p, name := range []string{"result", "comment", "start", "progress"} {
		if l.Admit(request(t.Context(), http.MethodPost, ratelimit.Priority(p))) == nil {
			names = append(names, name)
		}
	}
	return strings.Join(names, " ")
}

func TestRefusalHoldsOnlyItsOwnKind(t *testing.T) {
	for name, c := range map[string]struct {
		method    string
		priority  ratelimit.Priority
		remaining int
		want      string
	}{
		"a comment":         {http.MethodPatch, ratelimit.Comment, 4000, "read result"},
		"a status":          {http.MethodPost, ratelimit.Result, 4000, "read"},
		"a read":            {http.MethodGet, ratelimit.Result, 4000, ""},
		"the primary limit": {http.MethodPatch, ratelimit.Comment, 0, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := metered(t, 4000)
			err := l.Observe(request(t.Context(), c.method, c.priority), response(http.StatusForbidden, c.remaining), "a secondary rate limit")
			until, limited := forge.RetryAt(err)
			if got := admitted(t, l); !limited || got != c.want || ratelimit.OnlyWrites(err) != (c.want != "") {
				t.Errorf("after the refusal of %s (%v), it admits %q, want %q", name, err, got, c.want)
			}
			if b, _ := l.Budget(); !strings.Contains(b.Warning(), "has reached a rate limit") {
				t.Errorf("%s: the warning is %q", name, b.Warning())
			}
			time.Sleep(time.Until(until))
			if got := admitted(t, l); got != "read result comment start progress" {
				t.Errorf("%s: after the wait, it admits %q", name, got)
			}
		})
	}
}

func TestRepeatedRefusalsDoubleTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := metered(t, 4000)
		for _, want := range []time.Duration{time.Minute, 2 * time.Minute, 4 * time.Minute} {
			until, _ := forge.RetryAt(l.Observe(request(t.Context(), http.MethodPost, ratelimit.Comment), response(http.StatusTooManyRequests, 4000), ""))
			if time.Until(until) != want {
				t.Errorf("the wait is %s, want %s", time.Until(until), want)
			}
			time.Sleep(want)
		}
	})
}

func TestLastRequestsAreReserved(t *testing.T) {
	for remaining, want := range map[int]string{2600: "read result comment start progress", 2400: "read result comment start", 400: "read result"} {
		l := metered(t, remaining)
		budget, _ := l.Budget()
		if got := admitted(t, l); got != want || (budget.Warning() != "") != (remaining < 1000) {
			t.Errorf("with %d requests left, it admits %q and warns %q; want %q", remaining, got, budget.Warning(), want)
		}
	}
}

func TestOnlyAForgeWithLimitsIsPaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for l, paced := range map[*ratelimit.Limiter]bool{{}: false, metered(t, 5000): true} {
			var err error
			for range 81 {
				err = l.Admit(request(t.Context(), http.MethodPost, ratelimit.Result))
			}
			started := time.Now()
			for range 901 {
				if err := l.Admit(request(t.Context(), http.MethodGet, ratelimit.Result)); err != nil {
					t.Fatal(err)
				}
			}
			if errors.Is(err, forge.ErrRateLimited) != paced || (time.Since(started) > time.Minute) != paced {
				t.Errorf("paced %v: the 81st write returned %v, and 901 reads took %s", paced, err, time.Since(started))
			}
		}
	})
}

func TestEachResourceHasItsOwnLimit(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		exhausted, url        string
		wantREST, wantGraphQL bool
	}{
		"GraphQL on github.com":      {exhausted: "graphql", url: "https://api.github.test/graphql", wantREST: true},
		"GraphQL on a server":        {exhausted: "graphql", url: "https://github.test/api/graphql", wantREST: true},
		"REST":                       {exhausted: "core", url: "https://api.github.test/repos/acme/api", wantGraphQL: true},
		"a repository named graphql": {exhausted: "core", url: "https://api.github.test/repos/api/graphql", wantGraphQL: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := metered(t, 4000)
			last := response(http.StatusOK, 0)
			last.Header.Set("X-RateLimit-Resource", c.exhausted)
			req := httptest.NewRequestWithContext(t.Context(), http.MethodPost, c.url, nil)
			err := l.Observe(req, last, "")
			if err != nil || l.Admit(req) == nil {
				t.Errorf("it admits a request for the exhausted resource (%v)", err)
			}
			rest := l.Admit(request(t.Context(), http.MethodGet, ratelimit.Result)) == nil
			graphQL := l.Admit(httptest.NewRequestWithContext(t.Context(), http.MethodPost, "https://api.github.test/graphql", nil)) == nil
			budget, _ := l.Budget()
			if rest != c.wantREST || graphQL != c.wantGraphQL || (budget.RequestsLeft > 0) != c.wantREST {
				t.Errorf("it admits REST: %t, GraphQL: %t, with the budget %+v", rest, graphQL, budget)
			}
		})
	}
}
