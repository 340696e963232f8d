package auth

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestLimiter(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := newLimiter(10, 20)
		through := func(who string, calls int) (n int) {
			for range calls {
				if l.take(who) == 0 {
					n++
				}
			}
			return n
		}
		if n := through("a", 50); n != 20 {
			t.Errorf("%d calls at once, want its stock of 20", n)
		}
		if n := through("b", 1); n != 1 {
			t.Error("one caller pays for another")
		}
		if wait := l.take("a"); wait != 100*time.Millisecond {
			t.Errorf("the next call may come in %s", wait)
		}
		time.Sleep(time.Second)
		if n := through("a", 50); n != 10 {
			t.Errorf("%d calls after a second, want 10", n)
		}
		time.Sleep(time.Hour)
		if through("b", 1); len(l.buckets) != 1 {
			t.Errorf("%d callers are kept", len(l.buckets))
		}
		for n := range 2 * maxCallers {
			l.take(fmt.Sprint("stranger", n))
		}
		if len(l.buckets) > maxCallers+1 {
			t.Errorf("%d callers are kept of a flood", len(l.buckets))
		}
	})
}

// A caller with a bad token is slowed down, and hears why and when to come again; one
// with a good token at the same address is not.
func TestStrangersAreSlowed(t *testing.T) {
	t.Parallel()
	srv := serve(t)
	get := func(secret string) error {
		runs := slipwayv1connect.NewRunServiceClient(srv.Client(), srv.URL, connect.WithInterceptors(withHeader("Bearer "+secret)))
		_, err := runs.GetRun(t.Context(), &pb.GetRunRequest{})
		return err
	}
	var err error
	for range 100 * strangerStock { // until it is refused, however slow this machine is
		if err = get("wrong"); wire.RetryAfter(err) > 0 {
			break
		}
	}
	if ours := wire.FromConnect(err); ci.KindOf(ours) != ci.Exhausted || !strings.Contains(ours.Error(), "not known here") {
		t.Errorf("got %v", err)
	}
	if err := get("viewer-secret"); err != nil {
		t.Errorf("a good token: %v", err)
	}
}

func TestOpenCallsAreCounted(t *testing.T) {
	t.Parallel()
	guard := New(Config{Token: func(string) *ci.Token { return &ci.Token{ID: "t1", User: "vera", Role: ci.RoleViewer} }})
	enter := func() (func(), error) {
		_, leave, err := guard.enter(t.Context(), "/slipway.v1.RunService/GetRun", "192.0.2.1:1", http.Header{"Authorization": {"Bearer x"}})
		return leave, err
	}
	leave, err := enter()
	for err == nil && guard.open.of["t1"] < maxOpen {
		_, err = enter()
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := enter(); wire.RetryAfter(err) != time.Second || !strings.Contains(err.Error(), "vera has 5000 concurrent calls") {
		t.Errorf("one too many: %v", err)
	}
	leave()
	if _, err := enter(); err != nil {
		t.Errorf("after one has ended: %v", err)
	}
}
