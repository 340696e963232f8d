package api

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/coordinator/runs/events"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// events returns a client with the token of a user that b.as created.
func (b *fixture) events(user string, opts ...connect.ClientOption) slipwayv1connect.EventServiceClient {
	return slipwayv1connect.NewEventServiceClient(b.client, b.url, append(opts, connect.WithInterceptors(wire.ClientErrors(), bearer("secret-"+user)))...)
}

// bearer sets a token on calls of all sorts.
type bearer string

func (t bearer) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		req.Header().Set("Authorization", "Bearer "+string(t))
		return next(ctx, req)
	}
}

func (t bearer) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return func(ctx context.Context, spec connect.Spec) connect.StreamingClientConn {
		conn := next(ctx, spec)
		conn.RequestHeader().Set("Authorization", "Bearer "+string(t))
		return conn
	}
}

func (t bearer) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return next
}

func kindsOf(events []*pb.Event) string {
	var out []string
	for _, e := range events {
		out = append(out, e.GetKind())
	}
	return strings.Join(out, " ")
}

func TestListEvents(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	ev := b.events("ada")
	list := func(req *pb.ListEventsRequest) *pb.ListEventsResponse {
		t.Helper()
		res, err := ev.ListEvents(t.Context(), req)
		if err != nil {
			t.Fatal(err)
		}
		return res
	}
	now := list(&pb.ListEventsRequest{})
	if len(now.GetEvents()) != 0 || now.GetCursor() == "" || now.GetMore() {
		t.Errorf("now: %v", now)
	}
	run, other := b.submit().GetId(), b.submit().GetId()
	b.finish(run, "build", b.attempt(run, "build"), 1)
	behind := list(&pb.ListEventsRequest{From: now.GetCursor()})
	if got := kindsOf(behind.GetEvents()); !strings.HasPrefix(got, "run.queued run.queued agent.joined attempt.queued") || !strings.HasSuffix(got, "step.finished") {
		t.Errorf("behind %s: %s", now.GetCursor(), got)
	}
	last := behind.GetEvents()[len(behind.GetEvents())-1]
	if last.GetRun() != run || last.GetStep() != "build" || last.GetState() != "failed" || last.GetReason() != "exit_code" || last.GetAt() == nil || last.GetCursor() != behind.GetCursor() {
		t.Errorf("last: %v, cursor %s", last, behind.GetCursor())
	}
	if got := kindsOf(list(&pb.ListEventsRequest{From: "0", Run: run[len(run)-6:], Kinds: []string{"run", "step.finished"}}).GetEvents()); got != "run.queued run.running step.finished" {
		t.Errorf("filtered: %s", got)
	}
	if got := list(&pb.ListEventsRequest{From: "0", Run: other}); kindsOf(got.GetEvents()) != "run.queued" || got.GetCursor() != behind.GetCursor() {
		t.Errorf("other run: %v", got)
	}
	// In pages, nothing is missed or repeated.
	var paged []*pb.Event
	for from := now.GetCursor(); ; {
		page := list(&pb.ListEventsRequest{From: from, Limit: 2})
		paged = append(paged, page.GetEvents()...)
		if from = page.GetCursor(); !page.GetMore() {
			break
		}
	}
	if kindsOf(paged) != kindsOf(behind.GetEvents()) {
		t.Errorf("paged: %s", kindsOf(paged))
	}
	for text, req := range map[string]*pb.ListEventsRequest{
		`unknown event kind "runs"`: {Kinds: []string{"runs"}},
		`"7" is not a cursor`:       {From: "7"},
		"no tenant":                 {Tenant: "nobody"},
		"not between 1 and":         {Limit: 5001},
		"101 kinds are too many":    {Kinds: slices.Repeat([]string{"run"}, 101)},
		"this member is at entry":   {From: "1000000.0"},
	} {
		_, err := ev.ListEvents(t.Context(), req)
		kind := ci.Invalid
		switch {
		case req.GetTenant() != "":
			kind = ci.NotFound
		case strings.HasPrefix(req.GetFrom(), "1000"):
			kind = ci.Unavailable
		}
		wantErr(t, text, err, kind, text)
	}
}

// A long poll ends with the first event that is for the caller.
func TestListEventsWaits(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.as("sue", ci.RoleViewer, "shop")
	cursor := b.store.View().EventsEnd().String()
	got := make(chan string, 1)
	b.background(func() {
		res, err := b.events("sue").ListEvents(t.Context(), &pb.ListEventsRequest{From: cursor, WaitSeconds: 30})
		got <- fmt.Sprint(kindsOf(res.GetEvents()), err)
	})
	b.submit() // of another tenant
	run := b.submit(func(r *pb.SubmitRunRequest) { r.Tenant = "shop"; r.Only = []string{"build"} }).GetId()
	if text := <-got; text != "run.queued step.finished<nil>" && text != "run.queued<nil>" {
		t.Errorf("got %s of run %s", text, run)
	}
}

// background runs fn in a goroutine, which the test's cleanup waits for.
func (b *fixture) background(fn func()) {
	done := make(chan struct{})
	b.t.Cleanup(func() { <-done })
	go func() { defer close(done); fn() }()
}

// A tenant's token sees its own events and those of shared agents.
func TestEventsStayWithTheirTenant(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.as("sue", ci.RoleAdmin, "shop")
	mine := b.submit(func(r *pb.SubmitRunRequest) { r.Tenant = "shop" }).GetId()
	theirs := b.submit().GetId()
	b.finish(theirs, "build", b.attempt(theirs, "build"), 0)
	b.do(&state.CreatePool{Pool: ci.Pool{Name: "kept", Tenant: ci.DefaultTenant}})
	b.do(&state.CreateJoinToken{Token: ci.JoinToken{ID: "j", Hash: "jh", Role: ci.NodeAgent, Uses: 1, Pool: "kept"}, TTL: time.Hour})
	b.do(&state.AdmitNode{Node: ci.Node{ID: "a9", Role: ci.NodeAgent, Name: "kept", Key: strings.Repeat("ab", 32)}, Hash: "jh"})
	b.do(&state.RegisterAgent{Agent: ci.Agent{ID: "a9", Name: "kept", BootID: "b", Slots: 1}})
	res, err := b.events("sue").ListEvents(t.Context(), &pb.ListEventsRequest{From: "0"})
	if err != nil {
		t.Fatal(err)
	}
	if got := kindsOf(res.GetEvents()); got != "tenant.created token.created run.queued agent.joined" {
		t.Errorf("sue sees %s", got)
	}
	for _, e := range res.GetEvents() {
		if e.GetTenant() != "shop" && e.GetAgent() != "a1" || e.GetRun() != "" && e.GetRun() != mine {
			t.Errorf("sue sees %v", e)
		}
		if strings.Contains(e.String(), "secret") {
			t.Errorf("an event has a secret: %v", e)
		}
	}
	_, err = b.events("sue").ListEvents(t.Context(), &pb.ListEventsRequest{From: "0", Run: theirs})
	wantErr(t, "another's run", err, ci.NotFound, "")
	_, err = b.events("sue").ListEvents(t.Context(), &pb.ListEventsRequest{From: "0", Tenant: "default"})
	wantErr(t, "another tenant", err, ci.NotFound, "")
	_, err = b.events("nobody").ListEvents(t.Context(), &pb.ListEventsRequest{From: "0"})
	wantErr(t, "a stranger", err, ci.Unauthenticated, "")
}

// A stream replays old events, follows new ones and resumes from its cursor, over HTTP/1.1 and HTTP/2.
func TestWatchEvents(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	h2 := &http.Transport{Protocols: new(http.Protocols)}
	h2.Protocols.SetUnencryptedHTTP2(true)
	t.Cleanup(h2.CloseIdleConnections)
	grpc := slipwayv1connect.NewEventServiceClient(&http.Client{Transport: h2}, b.url, connect.WithGRPC(), connect.WithInterceptors(wire.ClientErrors(), bearer("secret-ada")))
	for name, ev := range map[string]slipwayv1connect.EventServiceClient{"connect on HTTP/1.1": b.events("ada"), "gRPC on HTTP/2": grpc} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			stream, err := ev.WatchEvents(ctx, &pb.WatchEventsRequest{KeepAliveSeconds: 0.1})
			if err != nil {
				t.Fatal(err)
			}
			next := func() *pb.WatchEventsResponse {
				t.Helper()
				if !stream.Receive() {
					t.Fatalf("the stream ended: %v", stream.Err())
				}
				return stream.Msg()
			}
			first := next()
			if len(first.GetEvents()) != 0 || first.GetCursor() == "" {
				t.Fatalf("first: %v", first)
			}
			if alive := next(); len(alive.GetEvents()) != 0 || alive.GetCursor() != first.GetCursor() {
				t.Fatalf("alive: %v", alive)
			}
			run := b.submit().GetId()
			m := next()
			for len(m.GetEvents()) == 0 {
				m = next()
			}
			if e := m.GetEvents()[0]; e.GetKind() != "run.queued" || e.GetRun() != run || e.GetActor() != "token:ada" || e.GetName() != "main" {
				t.Fatalf("got %v", e)
			}
			cancel()
			for stream.Receive() {
				continue
			}
			_ = stream.Close()
			again, err := ev.WatchEvents(t.Context(), &pb.WatchEventsRequest{From: first.GetCursor()})
			if err != nil || !again.Receive() || kindsOf(again.Msg().GetEvents()) != kindsOf(m.GetEvents()) {
				t.Errorf("again: %v, %v", again.Msg(), err)
			}
			_ = again.Close()
		})
	}
}

// A stream ends when the server stops or the member is partitioned, so that its client fails over.
func TestWatchEventsEnds(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	stream, err := b.events("ada").WatchEvents(t.Context(), &pb.WatchEventsRequest{})
	if err != nil || !stream.Receive() {
		t.Fatal(err, stream.Err())
	}
	cursor := stream.Msg().GetCursor()
	b.notReady(ci.Errorf(ci.Unavailable, "the cluster has no leader"))
	late, err := b.events("ada").WatchEvents(t.Context(), &pb.WatchEventsRequest{})
	if err == nil {
		late.Receive()
		err = late.Err()
		_ = late.Close()
	}
	wantErr(t, "a member without a leader", err, ci.Unavailable, "no leader")
	b.stop()
	for stream.Receive() {
		continue
	}
	wantErr(t, "the server stops", stream.Err(), ci.Unavailable, "resume from "+cursor)
	_ = stream.Close()
}

// An expired cursor gets a clear error with a distinct code.
func TestEventsThatAreGone(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	b := newFixture(t)
	b.flood(101_000, "")
	for from, text := range map[string]string{"2.0": "the oldest that is kept is "} {
		client := slipwayv1connect.NewEventServiceClient(b.client, b.url, connect.WithInterceptors(bearer("secret-ada")))
		_, err := client.ListEvents(t.Context(), &pb.ListEventsRequest{From: from})
		if connect.CodeOf(err) != connect.CodeOutOfRange {
			t.Errorf("%s: code %v", from, connect.CodeOf(err))
		}
		wantErr(t, from, wire.FromConnect(err), ci.Invalid, text)
	}
	code, body := b.post("/slipway.v1.EventService/ListEvents", "secret-ada", `{"from":"2.0"}`)
	if code != 400 || !strings.Contains(body, `"code":"out_of_range"`) || !strings.Contains(body, `"field":"from"`) {
		t.Errorf("%d %s", code, body)
	}
	if res, err := b.events("ada").ListEvents(t.Context(), &pb.ListEventsRequest{From: "0", Limit: 1}); err != nil || len(res.GetEvents()) != 1 || !res.GetMore() {
		t.Errorf("from 0: %v, %v", res, err)
	}
}

// Archived events come from the bucket, once and in order, followed by those in the state.
//
//test:long
func TestEventsFromTheBucket(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	b := newFixture(t)
	keeper := events.Keeper{Archive: events.New(b.bucket, "p/c1/events"), Source: b.store, Log: slog.New(slog.DiscardHandler)}
	kept := lifecycle.NewTasks(t.Context())
	kept.Go("keeper", func(ctx context.Context) { _ = keeper.Run(ctx) })
	defer func() { _ = kept.Stop() }()
	first := b.store.View().EventsEnd()
	b.flood(60_000, "")
	poll := time.NewTicker(5 * time.Millisecond)
	defer poll.Stop()
	for len(b.bucket.Keys()) < 50 {
		<-poll.C // the test's deadline ends the wait if nothing is archived
	}
	b.flood(60_000, "")
	if gone := b.store.View().EventsGone(); !first.Before(gone) {
		t.Fatalf("nothing is gone: %s", gone)
	}
	after, count := first, 0
	for more := true; more; {
		res, err := b.events("ada").ListEvents(t.Context(), &pb.ListEventsRequest{From: after.String(), Limit: 5000})
		if err != nil {
			t.Fatalf("from %s: %v", after, err)
		}
		for _, e := range res.GetEvents() {
			c, err := state.ParseEventCursor(e.GetCursor())
			if err != nil || !after.Before(c) || e.GetKind() == "" || e.GetAt() == nil {
				t.Fatalf("behind %s came %v, %v", after, e, err)
			}
			after = c
			count++
		}
		more = res.GetMore()
	}
	if count != 120_000 {
		t.Errorf("%d events of 120,000", count)
	}
}

// flood creates events with notes, a thousand per entry.
func (b *fixture) flood(events int, note string) {
	b.t.Helper()
	for n := 0; n < events; n += 1000 {
		var cmds []state.Command
		for i := range 1000 {
			cmds = append(cmds, state.Command{Actor: ci.System, Op: &state.RegisterAgent{Agent: ci.Agent{
				ID: ci.AgentID(fmt.Sprintf("f%d", i)), Name: note + fmt.Sprint(i), BootID: "b",
			}}})
		}
		if err := errors.Join(b.log.ProposeEntry(b.t.Context(), cmds)...); err != nil {
			b.t.Fatal(err)
		}
	}
}

// readAfterCutOff watches all events, reads nothing until the server ends the stream, and returns what had arrived.
func readAfterCutOff(t *testing.T, b *fixture) []byte {
	t.Helper()
	conn, err := net.Dial("tcp", strings.TrimPrefix(b.url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	body := `{"from":"0"}`
	frame := append([]byte{0, 0, 0, 0, 0}, body...)
	binary.BigEndian.PutUint32(frame[1:], uint32(len(body)))
	_, err = fmt.Fprintf(conn, "POST /slipway.v1.EventService/WatchEvents HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer secret-ada\r\n"+
		"Connect-Protocol-Version: 1\r\nContent-Type: application/connect+json\r\nContent-Length: %d\r\n\r\n%s", len(frame), frame)
	if err != nil {
		t.Fatal(err)
	}
	res, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return nil
	} else if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = res.Body.Close() }()
	// It reads nothing for now.
	for deadline := time.Now().Add(patience); b.api.changes.streams() != 0; {
		if time.Now().After(deadline) {
			t.Fatal("the stream is still there")
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-t.Context().Done():
		}
	}
	got, err := io.ReadAll(res.Body)
	if err == nil {
		t.Error("the stream ended well")
	}
	return got
}

// A stalled reader is disconnected, and can resume from its last cursor.
func TestSlowReaderOfEvents(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	b := newFixture(t)
	b.api.sendTimeout = 500 * time.Millisecond
	b.flood(50_000, strings.Repeat("long name ", 50))
	// The write deadline includes encoding, so on a busy machine it can pass before the first message.
	var got []byte
	for deadline := time.Now().Add(patience); !strings.Contains(string(got), `],"cursor":"`) && time.Now().Before(deadline); {
		got = readAfterCutOff(t, b)
	}
	count := strings.Count(string(got), `"kind":"agent.`)
	cursors := strings.Split(string(got), `],"cursor":"`)
	cursor, _, _ := strings.Cut(cursors[len(cursors)-1], `"`)
	if count == 0 || count >= 50_000 {
		t.Fatalf("%d events were read before the cut", count)
	}
	t.Logf("cut behind %d events, %d KiB, at %s", count, len(got)>>10, cursor)
	if res, err := b.events("ada").ListEvents(t.Context(), &pb.ListEventsRequest{From: cursor, Limit: 10}); err != nil || len(res.GetEvents()) != 10 {
		t.Errorf("again: %v, %v", res, err)
	}
}

func TestEventKindsAreSorted(t *testing.T) {
	t.Parallel()
	if all := state.EventKinds(); !slices.IsSorted(all) || len(slices.Compact(slices.Clone(all))) != len(all) {
		t.Errorf("kinds: %v", all)
	}
}

// endless has always one more event that the caller does not want.
type endless struct{}

func (endless) Behind(_ context.Context, _ uint64, c state.EventCursor) ([]state.PastEvent, error) {
	return []state.PastEvent{{Cursor: state.EventCursor{Index: c.Index, N: c.N + 1}, Event: ci.Event{Kind: "run.queued"}}}, nil
}

// A search of archived events returns its progress before the caller times out, and the next call resumes there.
func TestLongSearchSaysHowFarItIs(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	b := newFixture(t)
	b.api.cfg.Old = endless{}
	b.flood(101_000, "")
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for from := "2.0"; ; {
		res, err := b.events("ada").ListEvents(ctx, &pb.ListEventsRequest{From: from, Kinds: []string{"agent"}, WaitSeconds: 30})
		if err != nil || len(res.GetEvents()) > 0 || !res.GetMore() || res.GetCursor() == from {
			t.Fatalf("from %s: %v, %v", from, res, err)
		}
		if from != "2.0" {
			break
		}
		from = res.GetCursor()
	}
	stream, err := b.events("ada").WatchEvents(ctx, &pb.WatchEventsRequest{From: "2.0", Kinds: []string{"agent"}})
	if err != nil || !stream.Receive() || len(stream.Msg().GetEvents()) > 0 || stream.Msg().GetCursor() == "2.0" {
		t.Errorf("stream: %v, %v", stream.Msg(), err)
	}
	cancel()
	_ = stream.Close()
}

// An idle stream outlives sendTimeout.
func TestQuietStreamStays(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.api.sendTimeout = 800 * time.Millisecond
	h2 := &http.Transport{Protocols: new(http.Protocols)}
	h2.Protocols.SetUnencryptedHTTP2(true)
	t.Cleanup(h2.CloseIdleConnections)
	ev := slipwayv1connect.NewEventServiceClient(&http.Client{Transport: h2}, b.url, connect.WithGRPC(), connect.WithInterceptors(wire.ClientErrors(), bearer("secret-ada")))
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	stream, err := ev.WatchEvents(ctx, &pb.WatchEventsRequest{KeepAliveSeconds: 1})
	if err != nil {
		t.Fatal(err)
	}
	for n := range 3 {
		if !stream.Receive() {
			t.Fatalf("it ended after %d messages: %v", n, stream.Err())
		}
	}
	cancel()
	_ = stream.Close()
}
