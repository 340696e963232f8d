package client

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// A call that is not idempotent goes to another member only if it had no effect.
func TestWriteFailover(t *testing.T) {
	t.Parallel()
	const noLeader = "the cluster has no leader at the moment; nothing was changed, try again"
	refusedDial := connect.NewError(connect.CodeUnavailable, &net.OpError{Op: "dial", Err: errors.New("connection refused")})
	for name, tt := range map[string]struct {
		first  string
		second error
		want   string // in the error; empty for success
	}{
		"no leader":          {first: noLeader},
		"unreachable leader": {first: "cannot reach the leader; nothing was changed, try again: timeout"},
		"unknown outcome":    {first: "the leader's response was lost; outcome unknown", want: "outcome unknown"},
		"partly done":        {first: "the key was created, but: " + noLeader, want: "was created"},
		"no quorum":          {first: noLeader, second: refusedDial, want: "no leader"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newClient(t, "http://first.invalid", "http://second.invalid")
			c.cfg.Patience = time.Nanosecond
			send := func(ctx context.Context, _ connect.AnyRequest) (connect.AnyResponse, error) {
				if ctx.Value(memberKey{}) == "http://first.invalid" {
					return nil, connect.NewWireError(connect.CodeUnavailable, errors.New(tt.first))
				}
				return connect.NewResponse(&pb.SubmitRunResponse{}), tt.second
			}
			_, err := c.callWithRetry(t.Context(), connect.NewRequest(&pb.SubmitRunRequest{}), send)
			if (err == nil) != (tt.want == "") {
				t.Fatalf("got %v, want %q", err, tt.want)
			}
			if err != nil && !strings.Contains(err.Error(), tt.want) {
				t.Errorf("got %v, want %q", err, tt.want)
			}
		})
	}
}

func TestUntriedMemberIsNext(t *testing.T) {
	t.Parallel()
	m := newMembers([]string{"a", "b", "c"})
	m.avoid([]string{"a", "b"})
	if m.pick() != "c" {
		t.Errorf("picked %s", m.pick())
	}
}
