package client

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func quiet() *slog.Logger { return slog.New(slog.DiscardHandler) }

func pemOf(c *x509.Certificate) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})
}

// Watch fails over from a member that dies to one that lags.
func TestWatchNeverGoesBack(t *testing.T) {
	t.Parallel()
	a, b := newMember(t), newMember(t)
	answer := func(state, index string, final bool) (*pb.WatchRunResponse, error) {
		return &pb.WatchRunResponse{Run: &pb.Run{Id: "r1", State: state, Final: final}, Index: index}, nil
	}
	a.watch = func(r *pb.WatchRunRequest) (*pb.WatchRunResponse, error) {
		if r.GetIndex() == "" {
			return answer("running", "5", false)
		}
		a.CloseClientConnections()
		return nil, ci.Errorf(ci.Unavailable, "gone")
	}
	asked := []string{}
	b.watch = func(r *pb.WatchRunRequest) (*pb.WatchRunResponse, error) {
		asked = append(asked, r.GetIndex())
		switch len(asked) {
		case 1:
			return answer("queued", "3", false)
		default:
			return answer("passed", "9", true)
		}
	}
	var states []string
	last, err := newClient(t, a.URL, b.URL).Watch(t.Context(), "r", func(r *Run) error {
		states = append(states, r.GetState())
		return nil
	})
	if err != nil || !last.GetFinal() || !slices.Equal(states, []string{"running", "passed"}) || !slices.Equal(asked, []string{"5", "5"}) {
		t.Errorf("states %q, asked %q, %v, %v", states, asked, last, err)
	}
}

// Await requests only the final state, even after a poll times out.
func TestAwait(t *testing.T) {
	t.Parallel()
	m := newMember(t)
	calls := 0
	m.watch = func(r *pb.WatchRunRequest) (*pb.WatchRunResponse, error) {
		calls++
		if !r.GetFinal() || r.GetWaitSeconds() == 0 {
			t.Errorf("call %d asks for each change: %v", calls, r)
		}
		return &pb.WatchRunResponse{Run: &pb.Run{Id: "r1", Final: calls == 3}, Index: strconv.Itoa(calls)}, nil
	}
	last, err := newClient(t, m.URL).Await(t.Context(), "r1")
	if err != nil || !last.GetFinal() || calls != 3 {
		t.Errorf("after %d calls: %v, %v", calls, last, err)
	}
}

// With Retried, a log continues in later attempts, but only if the cursors name them.
func TestLogsOfRetries(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		cursor  string
		retries bool
		want    string
	}{
		"following retries": {"09", true, "first retry:2 second"},
		"one attempt":       {"09", false, "first"},
		"a bare cursor":     {"9", true, "first"},
	} {
		m := newMember(t)
		m.log = func(r *pb.ReadLogRequest) (*pb.ReadLogResponse, error) {
			switch {
			case r.GetCursor() == "":
				return &pb.ReadLogResponse{Attempt: 1, Cursor: c.cursor, Records: []*pb.LogRecord{{Data: []byte("first")}}}, nil
			case r.GetAttempt() == 1:
				return &pb.ReadLogResponse{Attempt: 1, Cursor: c.cursor, End: true}, nil
			case r.GetCursor() == c.cursor:
				return &pb.ReadLogResponse{Attempt: 2, Cursor: "000"}, nil
			}
			return &pb.ReadLogResponse{Attempt: 2, Cursor: "001", End: true, Records: []*pb.LogRecord{{Data: []byte("second")}}}, nil
		}
		var got []string
		log := Log{Run: "r1", Step: "s", Follow: true}
		if c.retries {
			log.Retried = func(attempt int32) error {
				got = append(got, fmt.Sprint("retry:", attempt))
				return nil
			}
		}
		err := newClient(t, m.URL).Logs(t.Context(), log, func(r *LogRecord) error {
			got = append(got, string(r.GetData()))
			return nil
		})
		if err != nil || strings.Join(got, " ") != c.want {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

// A log has no duplicates after a failover.
func TestLogsOverTwoMembers(t *testing.T) {
	t.Parallel()
	const lines = 40
	a, b := newMember(t), newMember(t)
	serve := func(m *member, dies int) func(*pb.ReadLogRequest) (*pb.ReadLogResponse, error) {
		calls := 0
		return func(r *pb.ReadLogRequest) (*pb.ReadLogResponse, error) {
			if calls++; dies > 0 && calls%dies == 0 {
				m.CloseClientConnections()
				return nil, ci.Errorf(ci.Unavailable, "gone")
			}
			from, _ := strconv.Atoi(r.GetCursor())
			res := &pb.ReadLogResponse{Attempt: 2, Cursor: fmt.Sprint(min(from+3, lines)), End: from+3 >= lines}
			for n := from; n < min(from+3, lines); n++ {
				res.Records = append(res.Records, &pb.LogRecord{Data: fmt.Appendf(nil, "line %d", n)})
			}
			return res, nil
		}
	}
	a.log, b.log = serve(a, 3), serve(b, 4)
	var got []string
	cursor := ""
	err := newClient(t, a.URL, b.URL).Logs(t.Context(), Log{
		Run: "r1", Step: "s", Follow: true, Page: func(c string) error { cursor = c; return nil },
	}, func(r *LogRecord) error {
		got = append(got, string(r.GetData()))
		return nil
	})
	if err != nil || len(got) != lines || cursor != fmt.Sprint(lines) {
		t.Fatalf("%d lines to %s: %v", len(got), cursor, err)
	}
	for n, line := range got {
		if line != fmt.Sprintf("line %d", n) {
			t.Fatalf("line %d is %q", n, line)
		}
	}
}

// A log with lines missing during a store outage is read to its end, and then reported as incomplete.
func TestLogThatLacksLines(t *testing.T) {
	t.Parallel()
	m := newMember(t)
	m.log = func(r *pb.ReadLogRequest) (*pb.ReadLogResponse, error) {
		if r.GetCursor() == "" {
			return &pb.ReadLogResponse{Records: []*pb.LogRecord{{Stream: "system"}}, Cursor: "7", Missing: 7}, nil
		}
		return &pb.ReadLogResponse{Records: []*pb.LogRecord{{Stream: "stdout"}}, Cursor: "8", End: true}, nil
	}
	for _, follow := range []bool{false, true} {
		got := 0
		err := newClient(t, m.URL).Logs(t.Context(), Log{Run: "r1", Step: "s", Follow: follow}, func(*LogRecord) error {
			got++
			return nil
		})
		if got != 2 || ci.KindOf(err) != ci.Unavailable || !strings.Contains(err.Error(), "7 lines") {
			t.Errorf("follow %t: %d records, %v", follow, got, err)
		}
	}
}

// Events resumes after the last event when members die mid-stream, stop or go silent.
func TestEventsResume(t *testing.T) {
	t.Parallel()
	const events = 30
	a, b := newMember(t), newMember(t)
	serve := func(m *member, ends error) func(context.Context, *pb.WatchEventsRequest, *connect.ServerStream[pb.WatchEventsResponse]) error {
		return func(_ context.Context, r *pb.WatchEventsRequest, s *connect.ServerStream[pb.WatchEventsResponse]) error {
			from, _, _ := strings.Cut(r.GetFrom(), ".")
			n, _ := strconv.Atoi(from)
			for range 4 {
				n++
				c := fmt.Sprintf("%d.0", n)
				if err := s.Send(&pb.WatchEventsResponse{Events: []*pb.Event{{Cursor: c}}, Cursor: c}); err != nil {
					return err
				}
			}
			if ends == nil {
				m.CloseClientConnections()
			}
			return ends
		}
	}
	a.events, b.events = serve(a, nil), serve(b, ci.Errorf(ci.Unavailable, "the server stops"))
	enough := errors.New("enough")
	want := 0
	err := newClient(t, a.URL, b.URL).Events(t.Context(), EventsOptions{From: "0"}, func(e *Event) error {
		if want++; e.GetCursor() != fmt.Sprintf("%d.0", want) {
			t.Errorf("got %s, want %d.0", e.GetCursor(), want)
		}
		if want == events {
			return enough
		}
		return nil
	})
	if !errors.Is(err, enough) || a.calls() == 0 || b.calls() == 0 {
		t.Errorf("%v; %d and %d calls", err, a.calls(), b.calls())
	}
}

func TestEventsThatAreGone(t *testing.T) {
	t.Parallel()
	m := newMember(t)
	m.events = func(context.Context, *pb.WatchEventsRequest, *connect.ServerStream[pb.WatchEventsResponse]) error {
		return connect.NewError(connect.CodeOutOfRange, errors.New("the oldest that is kept is 9.0"))
	}
	err := newClient(t, m.URL).Events(t.Context(), EventsOptions{From: "2.0"}, func(*Event) error { return nil })
	gone, isGone := errors.AsType[*GoneError](err)
	if !isGone || gone.Cursor != "2.0" || !strings.Contains(err.Error(), "9.0") || ci.KindOf(err) != ci.Invalid {
		t.Errorf("got %v", err)
	}
	m.events = func(context.Context, *pb.WatchEventsRequest, *connect.ServerStream[pb.WatchEventsResponse]) error {
		return ci.Errorf(ci.Unauthenticated, "nobody knows you")
	}
	if err := newClient(t, m.URL).Events(t.Context(), EventsOptions{}, nil); ci.KindOf(err) != ci.Unauthenticated {
		t.Errorf("got %v", err)
	}
}

// A silent stream is abandoned, but one that sends keep-alives is not.
func TestSilentStreams(t *testing.T) {
	t.Parallel()
	a, b := newMember(t), newMember(t)
	a.events = func(ctx context.Context, _ *pb.WatchEventsRequest, s *connect.ServerStream[pb.WatchEventsResponse]) error {
		err := s.Send(&pb.WatchEventsResponse{Cursor: "7.0"})
		<-ctx.Done()
		return err
	}
	from := make(chan string, 1)
	b.events = func(ctx context.Context, r *pb.WatchEventsRequest, s *connect.ServerStream[pb.WatchEventsResponse]) error {
		from <- r.GetFrom()
		return s.Send(&pb.WatchEventsResponse{Events: []*pb.Event{{Cursor: "8.0"}}, Cursor: "8.0"})
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	enough := errors.New("enough")
	err := newClient(t, a.URL, b.URL).Events(ctx, EventsOptions{}, func(*Event) error { return enough })
	if got := <-from; !errors.Is(err, enough) || got != "7.0" {
		t.Errorf("went on from %q: %v", got, err)
	}
}
