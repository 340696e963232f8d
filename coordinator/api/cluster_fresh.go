package api

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Headers for read consistency. The first three are set on responses, the last two on requests.
const (
	// headerIndex is the position of the state that the response reflects, as <epoch>.<entry>.
	headerIndex = "Slipway-Index"
	// headerAge is set by a follower to the seconds since it last heard from a leader.
	headerAge = "Slipway-Age"
	// headerStale marks a response that may be outdated, because no leader is known or catching up failed.
	headerStale = "Slipway-Stale"
	// headerSeen requires state at least as new as the headerIndex of an earlier response.
	headerSeen = "Slipway-Seen"
	// headerFresh, with any value, asks the member to catch up with the leader. A new client sends it, because it has
	// no index yet but may depend on what another client saw.
	headerFresh = "Slipway-Fresh"
)

const (
	// seenTimeout limits the wait for the index in headerSeen. The call then fails.
	seenTimeout = 5 * time.Second
	// freshTimeout limits the wait for headerFresh. The call then uses the local state.
	freshTimeout = 500 * time.Millisecond
)

type seenIndex struct{ epoch, index uint64 }

func (s seenIndex) String() string { return fmt.Sprintf("%d.%d", s.epoch, s.index) }

// parseSeen reads an index; empty is zero.
func parseSeen(text string) (s seenIndex, err error) {
	if text == "" {
		return s, nil
	}
	epoch, index, ok := strings.Cut(text, ".")
	if s.epoch, err = strconv.ParseUint(epoch, 10, 64); err == nil && ok {
		s.index, err = strconv.ParseUint(index, 10, 64)
	}
	if err != nil || !ok {
		return s, ci.Errorf(ci.Invalid, "%s %q is not the %s of an earlier response", headerSeen, text, headerIndex)
	}
	return s, nil
}

func (a *API) position() seenIndex {
	v := a.cfg.Store.View()
	return seenIndex{v.Cluster().Epoch, v.Index()}
}

// catchUp waits until the local state reaches seen. A restore starts a new epoch, which satisfies any index of an
// earlier one.
func (a *API) catchUp(ctx context.Context, seen seenIndex) error {
	// An epoch change sends no notification, so poll for it.
	poll := time.NewTicker(50 * time.Millisecond)
	defer poll.Stop()
	for {
		have := a.position()
		if have.epoch > seen.epoch || have.epoch == seen.epoch && have.index >= seen.index {
			return nil
		}
		if have.epoch == seen.epoch && a.cfg.Cluster.Applied != nil {
			if err := a.cfg.Cluster.Applied(ctx, seen.index); err != nil {
				return lagError(have, seen)
			}
			continue
		}
		select {
		case <-poll.C:
		case <-ctx.Done():
			return lagError(have, seen)
		}
	}
}

func lagError(have, seen seenIndex) error {
	return ci.Errorf(ci.Unavailable, "this coordinator's log is at %s, behind %s, which the caller has seen; retry, or use another coordinator", have, seen)
}

// withConsistency delays a call until the local state satisfies headerSeen or headerFresh. It must precede
// authentication, because the token may be new too.
func (a *API) withConsistency(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		seen, err := parseSeen(r.Header.Get(headerSeen))
		if err == nil && seen != (seenIndex{}) {
			ctx, cancel := context.WithTimeout(r.Context(), seenTimeout)
			err = a.catchUp(ctx, seen)
			cancel()
		} else if err == nil && r.Header.Get(headerFresh) != "" && a.cfg.Cluster.CatchUp != nil {
			ctx, cancel := context.WithTimeout(r.Context(), freshTimeout)
			if lag := a.cfg.Cluster.CatchUp(ctx); lag != nil {
				w.Header().Set(headerStale, "true")
				r = r.WithContext(context.WithValue(r.Context(), staleKey{}, lag))
			}
			cancel()
		}
		if err != nil {
			a.refuse(w, r, err)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// withIndexHeaders adds headerIndex, headerAge and headerStale to responses.
func (a *API) withIndexHeaders(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		out := &stampWriter{ResponseWriter: w, api: a}
		next.ServeHTTP(out, r)
		out.stamp() // the handler may have written nothing
	})
}

// stampWriter sets the headers as late as possible, just before the response starts.
type stampWriter struct {
	http.ResponseWriter
	api  *API
	done bool
}

func (w *stampWriter) stamp() {
	if w.done {
		return
	}
	w.done = true
	h := w.Header()
	if h.Get(headerIndex) != "" {
		h.Del(headerStale)
		return // a forwarded response keeps the leader's headers
	}
	h.Set(headerIndex, w.api.position().String())
	c := w.api.cfg.Cluster
	if c.Leads == nil || c.Leads() {
		return
	}
	if heard := c.HeardLeader(); !heard.IsZero() {
		h.Set(headerAge, strconv.FormatFloat(time.Since(heard).Seconds(), 'f', 3, 64))
	}
	if _, known := c.Leader(); !known {
		h.Set(headerStale, "true")
	}
}

// WriteHeader implements http.ResponseWriter.
func (w *stampWriter) WriteHeader(code int) {
	w.stamp()
	w.ResponseWriter.WriteHeader(code)
}

// Write implements http.ResponseWriter.
func (w *stampWriter) Write(p []byte) (int, error) {
	w.stamp()
	return w.ResponseWriter.Write(p)
}

// Flush implements http.Flusher, which streams look for.
func (w *stampWriter) Flush() {
	w.stamp()
	_ = http.NewResponseController(w.ResponseWriter).Flush() // all of the server's writers support it
}

// Unwrap lets http.ResponseController find the writer.
func (w *stampWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
