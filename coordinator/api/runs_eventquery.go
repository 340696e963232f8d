package api

import (
	"context"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// cursorTimeout is how long a call waits for this member to reach a cursor from another member. cursorPoll is the
// interval between checks.
const (
	cursorTimeout = 2 * time.Second
	cursorPoll    = 20 * time.Millisecond
	// searchBudget is how long a call scans archived events before it returns its progress. The bucket may hold years
	// of events that do not match, and the client would time out.
	searchBudget = 500 * time.Millisecond
)

// maxKinds exceeds the number of event kinds. It bounds the cost of filtering an event.
const maxKinds = 100

// eventRequest is what the requests of ListEvents and WatchEvents have in common.
type eventRequest interface {
	GetFrom() string
	GetRun() string
	GetTenant() string
	GetKinds() []string
	GetService() string
	GetEnvironment() string
}

// eventQuery selects the events that a caller requested and may see.
type eventQuery struct {
	who    Caller
	run    ci.RunID
	tenant ci.TenantID
	kinds  []string
	after  state.EventCursor

	service, environment string
}

// eventQuery validates a request and returns a query positioned at its cursor.
func (a *API) eventQuery(ctx context.Context, req eventRequest) (*eventQuery, error) {
	q := &eventQuery{who: a.cfg.Caller(ctx), kinds: req.GetKinds(), service: req.GetService(), environment: req.GetEnvironment()}
	if len(q.kinds) > maxKinds {
		return nil, ci.FieldErrorf(ci.Invalid, "kinds", "%d kinds are too many, the limit is %d", len(q.kinds), maxKinds)
	}
	for _, k := range q.kinds {
		if !slices.Contains(ci.EventNouns, k) && !slices.Contains(state.EventKinds(), ci.EventKind(k)) {
			return nil, ci.FieldErrorf(ci.Invalid, "kinds", "unknown event kind %q: use a group (%s), or one of %s",
				k, strings.Join(ci.EventNouns, ", "), kindNames())
		}
	}
	if name := req.GetTenant(); name != "" {
		t, err := a.tenant(ctx, name)
		if err != nil {
			return nil, err
		}
		q.tenant = t.ID
	}
	v := a.cfg.Store.View()
	if req.GetFrom() == "" {
		q.after = v.EventsEnd()
	} else {
		var err error
		if q.after, err = state.ParseEventCursor(req.GetFrom()); err != nil {
			return nil, ci.FieldErrorf(ci.Invalid, "from", "cannot list events: %w", err)
		}
		if v, err = a.awaitCursor(ctx, q.after); err != nil {
			return nil, err
		}
	}
	if name := req.GetRun(); name != "" {
		r, err := a.find(ctx, v, name)
		if err != nil {
			return nil, err
		}
		q.run = r.ID
	}
	return q, nil
}

func kindNames() string {
	var names []string
	for _, k := range state.EventKinds() {
		names = append(names, string(k))
	}
	return strings.Join(names, ", ")
}

// awaitCursor waits until this member has applied the entry of a cursor: the caller
// may have it from a member that is ahead.
func (a *API) awaitCursor(ctx context.Context, c state.EventCursor) (*state.View, error) {
	tick := time.NewTicker(cursorPoll)
	defer tick.Stop()
	for deadline := time.Now().Add(cursorTimeout); ; {
		v := a.cfg.Store.View()
		switch {
		case v.Index() >= c.Index:
			return v, nil
		case time.Now().After(deadline):
			return nil, ci.FieldErrorf(ci.Unavailable, "from",
				"cannot resume from %s yet: this member is at entry %d; retry or use another coordinator, and check that the cursor is from this cluster", c, v.Index())
		}
		select {
		case <-ctx.Done():
			return nil, ci.Errorf(ci.Canceled, "stopped waiting for events: %w", ctx.Err())
		case <-tick.C:
		}
	}
}

// wants reports whether the caller may see an event, and asked for it.
func (q *eventQuery) wants(e *ci.Event) bool {
	switch {
	case e.Tenant != "" && !q.who.sees(e.Tenant):
		return false
	case e.Tenant == "" && q.who.Tenant != "" && !strings.HasPrefix(string(e.Kind), "agent."):
		return false // cluster events need access to all tenants, except those of shared agents (as in ListAgents)
	case q.run != "" && e.Run != q.run, q.tenant != "" && e.Tenant != q.tenant:
		return false
	case q.service != "" && (e.Service == nil || e.Service.Name != q.service):
		return false
	case q.environment != "" && (e.Service == nil || e.Service.Environment != q.environment):
		return false
	case len(q.kinds) == 0:
		return true
	}
	noun, _, _ := strings.Cut(string(e.Kind), ".")
	return slices.Contains(q.kinds, string(e.Kind)) || slices.Contains(q.kinds, noun)
}

// page returns up to limit events and advances the query past them. more can be true even if it returns none. It
// fails if the events after the cursor are no longer retained.
func (a *API) page(ctx context.Context, q *eventQuery, limit int) (events []*pb.Event, more bool, err error) {
	began := time.Now()
	v := a.cfg.Store.View()
	for q.after.Before(v.EventsGone()) && q.after != (state.EventCursor{}) {
		old, err := a.cfg.Old.Behind(ctx, v.Cluster().Epoch, q.after)
		switch {
		case ci.KindOf(err) == ci.NotFound && err != nil:
			return nil, false, tooOld(v, q.after)
		case err != nil:
			return nil, false, err
		}
		for i := range old {
			if q.wants(&old[i].Event) {
				if len(events) == limit {
					return events, true, nil
				}
				events = append(events, wire.Event(old[i].Cursor.String(), old[i].At, &old[i].Event))
			}
			q.after = old[i].Cursor
		}
		if len(events) > 0 || time.Since(began) > searchBudget {
			return events, true, nil
		}
		v = a.cfg.Store.View()
	}
	events, more = q.page(v, limit)
	return events, more, nil
}

// page is like API.page, but reads only the events in the state.
func (q *eventQuery) page(v *state.View, limit int) (events []*pb.Event, more bool) {
	at := q.after
	v.Events(q.after, func(c state.EventCursor, t time.Time, e *ci.Event) bool {
		if q.wants(e) {
			if more = len(events) == limit; more {
				return false
			}
			events = append(events, wire.Event(c.String(), t, e))
		}
		at = c
		return true
	})
	if !more && at.Before(v.EventsEnd()) {
		at = v.EventsEnd()
	}
	q.after = at
	return events, more
}

// tooOld returns the error for an expired cursor. Its code, OutOfRange, lets clients distinguish it from a malformed
// one.
func tooOld(v *state.View, c state.EventCursor) error {
	oldest := "none is kept yet"
	v.Events(state.EventCursor{}, func(c state.EventCursor, at time.Time, _ *ci.Event) bool {
		oldest = "the oldest that is kept is " + c.String() + " of " + at.Format(time.RFC3339)
		return false
	})
	err := ci.FieldErrorf(ci.Invalid, "from",
		"cannot resume from %s: events after it were deleted, %s; use cursor 0 to start there, and read the runs that you follow again", c, oldest)
	out := connect.NewError(connect.CodeOutOfRange, err)
	for _, d := range wire.ToConnect(err).Details() {
		out.AddDetail(d)
	}
	return out
}
