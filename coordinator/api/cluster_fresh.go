package api

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/rpc"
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
	// headerFresh, with any value, makes any call catch up with the leader, as reads always do.
	headerFresh = "Slipway-Fresh"
)

const (
	// seenTimeout limits the wait for the index in headerSeen. The call then fails.
	seenTimeout = 5 * time.Second
	// freshTimeout limits the wait to catch up with the leader. It is below the five seconds that clients add to a long poll.
	freshTimeout = 4 * time.Second
	// briefTimeout replaces it for a call that continues in any case.
	briefTimeout = 500 * time.Millisecond
	// leaderSilence is how long a leader can be silent and still count as alive.
	leaderSilence = time.Second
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
		if have.epoch == seen.epoch {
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

// withConsistency delays a call until the local state satisfies headerSeen, and a read until that state has every
// acknowledged write. Without a leader, it marks the read as stale. It must precede authentication, because the token
// may be new too.
func (a *API) withConsistency(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		err := a.awaitSeen(r)
		if err != nil {
			a.refuse(w, r, err)
			return
		}
		lag := a.awaitLeaderState(r)
		if lag != nil {
			if needsCurrentState(r.URL.Path) && a.leaderAlive() {
				a.refuse(w, r, ci.Errorf(ci.Unavailable, "this coordinator cannot catch up with the leader; try again or ask another one"))
				return
			}
			w.Header().Set(headerStale, "true")
			r = r.WithContext(context.WithValue(r.Context(), staleKey{}, lag))
		}
		next.ServeHTTP(w, r)
	})
}

func (a *API) awaitSeen(r *http.Request) error {
	seen, err := parseSeen(r.Header.Get(headerSeen))
	if err != nil || seen == (seenIndex{}) {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), seenTimeout)
	defer cancel()
	return a.catchUp(ctx, seen)
}

func (a *API) awaitLeaderState(r *http.Request) error {
	if !catchesUp(r) {
		return nil
	}
	timeout := freshTimeout
	if !needsCurrentState(r.URL.Path) {
		timeout = briefTimeout
	}
	ctx, cancel := context.WithTimeout(r.Context(), timeout)
	defer cancel()
	return a.cfg.Cluster.CatchUp(ctx)
}

// catchesUp reports whether withConsistency tries to catch up with the leader for a request.
func catchesUp(r *http.Request) bool { return isRead(r.URL.Path) || r.Header.Get(headerFresh) != "" }

// needsCurrentState reports whether a call fails if its member cannot catch up with a live leader. The status
// and the diagnostics do not, because they show the operator what is wrong.
func needsCurrentState(path string) bool {
	diagnoses := strings.HasPrefix(path, "/"+slipwayv1connect.DiagnosticsServiceName+"/")
	return isRead(path) && !diagnoses && path != slipwayv1connect.ClusterServiceGetClusterProcedure
}

// isRead reports whether a path answers from the state. Health checks and the web UI's files do not.
func isRead(path string) bool {
	if path == logDownloadPath || strings.HasPrefix(path, badgePath) {
		return true
	}
	method := rpc.Lookup(path)
	return method.Streams || method.Idempotency != descriptorpb.MethodOptions_IDEMPOTENCY_UNKNOWN
}

func (a *API) leaderAlive() bool {
	_, known := a.cfg.Cluster.Leader()
	return known && time.Since(a.cfg.Cluster.HeardLeader()) < leaderSilence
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
	if c.Leads() {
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
