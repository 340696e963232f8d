package api

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
)

func TestParseSeen(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]seenIndex{"": {}, "1.7": {1, 7}, "2.18446744073709551615": {2, 1<<64 - 1}} {
		if got, err := parseSeen(text); err != nil || got != want {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"7", "1.", ".7", "a.b", "-1.7", "1.7.9"} {
		if got, err := parseSeen(text); err == nil {
			t.Errorf("%q was taken as %v", text, got)
		}
	}
}

func TestReadsCatchUp(t *testing.T) {
	t.Parallel()
	const read, write = ourServices + "RunService/WatchRun", ourServices + "RunService/SubmitRun"
	for name, tt := range map[string]struct {
		path, fresh string
		lag         error
		leader      bool
		want        string
	}{
		"read":                    {path: read, want: "catch up, serve"},
		"stream":                  {path: ourServices + "EventService/WatchEvents", want: "catch up, serve"},
		"log download":            {path: logDownloadPath, want: "catch up, serve"},
		"health check":            {path: "/healthz", want: "serve"},
		"write":                   {path: write, want: "serve"},
		"write with the header":   {path: write, fresh: "true", want: "catch up, serve"},
		"no leader":               {path: read, lag: errNoWay, want: "catch up, serve, stale"},
		"behind a live leader":    {path: read, lag: errNoWay, leader: true, want: "catch up"},
		"status of such a member": {path: ourServices + "ClusterService/GetCluster", lag: errNoWay, leader: true, want: "catch up, serve, stale"},
	} {
		var did []string
		a := &API{cfg: Config{Store: state.New(), Cluster: Cluster{
			Leader: func() (string, bool) { return "n1", tt.leader }, HeardLeader: time.Now,
			CatchUp: func(context.Context) error {
				did = append(did, "catch up")
				return tt.lag
			},
		}}}
		r := httptest.NewRequest("POST", tt.path, nil)
		r.Header.Set(headerFresh, tt.fresh)
		w := httptest.NewRecorder()
		a.withConsistency(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { did = append(did, "serve") })).ServeHTTP(w, r)
		if w.Header().Get(headerStale) != "" {
			did = append(did, "stale")
		}
		if strings.Join(did, ", ") != tt.want {
			t.Errorf("%s: %v, want %s", name, did, tt.want)
		}
	}
}

// An empty response to a write carries an index too, so that later reads see the write.
func TestEmptyAnswersAreStamped(t *testing.T) {
	t.Parallel()
	a := &API{cfg: Config{Store: state.New(), Cluster: singleMember()}}
	w := httptest.NewRecorder()
	a.withIndexHeaders(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})).ServeHTTP(w, httptest.NewRequest("POST", "/", nil))
	if got := w.Header().Get(headerIndex); got != "0.0" {
		t.Errorf("%s is %q", headerIndex, got)
	}
}

// deadLeader is a transport whose leader is first unreachable, and then not leading yet.
type deadLeader struct{ asked int }

var errNoWay = errors.New("connection refused")

func (d *deadLeader) RoundTrip(r *http.Request) (*http.Response, error) {
	if d.asked++; d.asked == 1 {
		return nil, errNoWay
	}
	w := httptest.NewRecorder()
	(&API{cfg: Config{Cluster: Cluster{Leads: func() bool { return false }}}}).acceptForwarded(nil).ServeHTTP(w, r)
	return w.Result(), nil
}

// A call that arrives during an election reaches the next leader with its complete body.
func TestCallsWaitForTheNextLeader(t *testing.T) {
	t.Parallel()
	leaders, way := []string{"", "n2", "n2", "n1"}, &deadLeader{}
	a := &API{cfg: Config{Info: Info{Node: "n1"}, Log: slog.New(slog.DiscardHandler), Cluster: Cluster{
		Leader: func() (string, bool) { return leaders[0], leaders[0] != "" },
		Patiently: func(_ context.Context, call func() bool) {
			for !call() && len(leaders) > 1 {
				leaders = leaders[1:]
			}
		},
		WhileLeads: func(ctx context.Context, _ string) (context.Context, func()) { return ctx, func() {} },
		Transport:  way, Unsent: func(err error) bool { return errors.Is(err, errNoWay) },
	}}}
	here := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = io.Copy(w, r.Body) })
	call := func() *httptest.ResponseRecorder {
		w, r := httptest.NewRecorder(), httptest.NewRequest("POST", "/slipway.v1.RunService/SubmitRun", strings.NewReader("{}"))
		r.Header.Set("Content-Type", "application/json")
		a.routeToLeader(here).ServeHTTP(w, r)
		return w
	}
	if w := call(); w.Code != http.StatusOK || w.Body.String() != "{}" || way.asked != 2 {
		t.Errorf("answered %d %s after %d tries elsewhere", w.Code, w.Body, way.asked)
	}
	leaders = []string{""}
	if w := call(); w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), "nothing was changed") {
		t.Errorf("without a leader: %d %s", w.Code, w.Body)
	}
	leaders = []string{"n2"}
	if w := call(); w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), "nothing was changed") || w.Header().Get(headerNotLeader) != "" {
		t.Errorf("with one that does not lead: %d %s", w.Code, w.Body)
	}
}

// The leader audits and rate-limits a refused caller by its own address, not by that of the forwarding member.
func TestHandedCallsKeepTheirAddress(t *testing.T) {
	t.Parallel()
	a := &API{cfg: Config{Cluster: Cluster{Leads: func() bool { return true }}}}
	from := ""
	h := a.acceptForwarded(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { from = r.RemoteAddr }))
	req := httptest.NewRequest("POST", "/", nil)
	req.Header.Set(headerForwarded, "n2")
	req.Header.Set(headerFrom, "192.0.2.7:99")
	if h.ServeHTTP(httptest.NewRecorder(), req); from != "192.0.2.7:99" {
		t.Errorf("from %q", from)
	}
}
