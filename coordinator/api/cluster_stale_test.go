package api

import (
	"context"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestStaleMemberDoesNotReportNotFound(t *testing.T) {
	t.Parallel()
	const read, write = "TenantService/GetQuota", "RunService/CancelRun"
	bodies := map[string]string{read: `{"tenant":"new"}`, write: `{"run":"01ARZ3NDEKTSV4RRFFQ69G5FAV"}`}
	for name, c := range map[string]struct {
		method, token   string
		leads, arrives  bool
		catchUp, verify error
		want            int
	}{
		"current leader":         {method: read, token: "ada", leads: true, want: 404},
		"current follower":       {method: read, token: "ada", want: 404},
		"lagging follower":       {method: read, token: "ada", arrives: true, want: 200},
		"deposed leader":         {method: read, token: "ada", leads: true, verify: errNotLeader, want: 503},
		"write, current leader":  {method: write, token: "ada", leads: true, want: 404},
		"write, deposed leader":  {method: write, token: "ada", want: 503},
		"unknown token":          {method: read, token: "new", want: 401},
		"unknown token, lagging": {method: read, token: "new", catchUp: errNotLeader, want: 503},
	} {
		b := newFixture(t)
		a := New(b.api.cfg)
		a.cfg.Cluster = Cluster{
			Leads: func() bool { return c.leads }, HeardLeader: time.Now, Leader: func() (string, bool) { return "n1", c.catchUp == nil },
			CatchUp: func(context.Context) error { return c.catchUp },
			Verify: func(context.Context) error {
				if c.arrives {
					b.do(&state.CreateTenant{Tenant: ci.Tenant{ID: "new"}})
				}
				return c.verify
			},
		}
		r, w := httptest.NewRequest("POST", ourServices+c.method, strings.NewReader(bodies[c.method])), httptest.NewRecorder()
		r.Header.Set("Content-Type", "application/json")
		r.Header.Set("Authorization", "Bearer secret-"+c.token)
		r.Header.Set(headerFresh, "true")
		a.Handler().ServeHTTP(w, r)
		if stale := w.Header().Get(headerStale) != ""; w.Code != c.want || stale != (c.catchUp != nil) {
			t.Errorf("%s: status %d, want %d; stale %t: %s", name, w.Code, c.want, stale, w.Body)
		}
	}
}

func TestFollowerWaitsForANewCredential(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	a, catchUps := New(b.api.cfg), 0
	a.cfg.Cluster = Cluster{
		Leads: func() bool { return false }, HeardLeader: time.Now, Leader: func() (string, bool) { return "n1", true },
		CatchUp: func(context.Context) error {
			if catchUps++; catchUps == 1 {
				b.do(&state.CreateToken{Token: ci.Token{ID: "new", Hash: id.Hash("secret-new"), User: "new", Role: ci.RoleAdmin}})
			}
			return nil
		},
	}
	for _, c := range []struct {
		token            string
		status, catchUps int
	}{{"new", 200, 1}, {"new", 200, 2}, {"wrong", 401, 3}} {
		r, w := httptest.NewRequest("POST", ourServices+"RunService/ListRuns", strings.NewReader("{}")), httptest.NewRecorder()
		r.Header.Set("Content-Type", "application/json")
		r.Header.Set("Authorization", "Bearer secret-"+c.token)
		a.Handler().ServeHTTP(w, r)
		if w.Code != c.status || catchUps != c.catchUps {
			t.Errorf("%+v: status %d after %d catch-ups: %s", c, w.Code, catchUps, w.Body)
		}
	}
}
