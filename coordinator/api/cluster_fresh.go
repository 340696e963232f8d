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

// Headers of every answer, and two of requests.
const (
	// headerIndex is how far the state was that the answer shows: <epoch>.<entry>.
	headerIndex = "Slipway-Index"
	// headerAge is, of a member that does not lead, the seconds since it last heard
	// from a leader.
	headerAge = "Slipway-Age"
	// headerStale is there when no leader is known, or catching up with it failed: what is shown may be old.
	headerStale = "Slipway-Stale"
	// headerSeen asks for nothing older than an earlier answer's index.
	headerSeen = "Slipway-Seen"
	// headerFresh, with any value, asks for all that the leader has by now: of a caller
	// who has seen nothing himself, and may come from another who has.
	headerFresh = "Slipway-Fresh"
)

const (
	// seenWithin is how long a member that is behind what a caller has seen may take.
	seenWithin = 5 * time.Second
	// freshWithin is the same for a caller who only hopes so: then he gets what is here.
	freshWithin = 500 * time.Millisecond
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

func (a *API) at() seenIndex {
	v := a.cfg.Store.View()
	return seenIndex{v.Cluster().Epoch, v.Index()}
}

// catchUp waits until the state here is as far as seen. A restored cluster begins
// another epoch, and what was seen before it is no measure any more.
func (a *API) catchUp(ctx context.Context, seen seenIndex) error {
	// Epochs change without a word; entries are waited for.
	look := time.NewTicker(50 * time.Millisecond)
	defer look.Stop()
	for {
		have := a.at()
		if have.epoch > seen.epoch || have.epoch == seen.epoch && have.index >= seen.index {
			return nil
		}
		if have.epoch == seen.epoch && a.cfg.Cluster.Applied != nil {
			if err := a.cfg.Cluster.Applied(ctx, seen.index); err != nil {
				return behind(have, seen)
			}
			continue
		}
		select {
		case <-look.C:
		case <-ctx.Done():
			return behind(have, seen)
		}
	}
}

func behind(have, seen seenIndex) error {
	return ci.Errorf(ci.Unavailable, "this coordinator's log is at %s, behind %s, which the caller has seen; retry, or use another coordinator", have, seen)
}

// fresh holds calls until the state here is as far as the caller has seen, or asks. It
// comes before anything looks at the state: a token may be as new.
func (a *API) fresh(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		seen, err := parseSeen(r.Header.Get(headerSeen))
		if err == nil && seen != (seenIndex{}) {
			ctx, cancel := context.WithTimeout(r.Context(), seenWithin)
			err = a.catchUp(ctx, seen)
			cancel()
		} else if err == nil && r.Header.Get(headerFresh) != "" && a.cfg.Cluster.CatchUp != nil {
			ctx, cancel := context.WithTimeout(r.Context(), freshWithin)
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

// stamped puts into every answer how far the state was when it was made.
func (a *API) stamped(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		out := &stampWriter{ResponseWriter: w, api: a}
		next.ServeHTTP(out, r)
		out.stamp() // an empty answer was never begun
	})
}

// stampWriter sets the headers as late as can be: when the answer begins.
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
		return // the leader's own answer
	}
	h.Set(headerIndex, w.api.at().String())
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
	_ = http.NewResponseController(w.ResponseWriter).Flush() // every writer of the server can
}

// Unwrap lets http.ResponseController find the writer.
func (w *stampWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
