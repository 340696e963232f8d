package logship

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// Trouble reports a store that fails or does not respond, until it recovers.
func TestTrouble(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newShipper(t, objectstoretest.Memory())
		answer := make(chan error)
		done := make(chan error, 1)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		tasks := lifecycle.NewTasks(t.Context())
		defer tasks.Stop()
		begin := func() {
			tasks.Go("put", func(context.Context) { done <- s.withRetry(ctx, "put it", func() error { return <-answer }) })
			synctest.Wait()
		}
		begin()
		if err := s.Trouble(); err != nil {
			t.Errorf("at once: %v", err)
		}
		time.Sleep(slowAfter + time.Second)
		if err := s.Trouble(); err == nil || !strings.Contains(err.Error(), "cannot put it yet") {
			t.Errorf("without an answer: %v", err)
		}
		answer <- errors.New("as ordered")
		synctest.Wait()
		if err := s.Trouble(); err == nil || !strings.Contains(err.Error(), "as ordered") {
			t.Errorf("after a failure: %v", err)
		}
		answer <- nil
		if err := <-done; err != nil || s.Trouble() != nil {
			t.Errorf("in the end: %v, trouble %v", err, s.Trouble())
		}
		begin()
		answer <- errors.New("again")
		synctest.Wait()
		cancel()
		if err := <-done; err == nil || s.Trouble() != nil {
			t.Errorf("given up: %v, trouble %v", err, s.Trouble())
		}
	})
}

// A store counts as available until it has failed or stalled for too long. Time without requests
// does not count against it.
func TestStoreAvailable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var s storeHealth
		alive := func(want, pending bool, what string) {
			t.Helper()
			if got := s.available(time.Now(), pending, defaultFailureTimeout); got != want {
				t.Errorf("%s: alive is %v", what, got)
			}
		}
		wait := func(d time.Duration) { <-time.After(d) }
		alive(true, true, "never asked, something to bring")
		alive(false, false, "never asked, nothing to bring")
		first := s.begin("put a")
		wait(stallTimeout - time.Second)
		alive(true, false, "slow")
		wait(2 * time.Second)
		alive(false, true, "silent for too long")
		first.noteSuccess()
		first.done()
		alive(true, false, "has just taken something")
		wait(time.Hour)
		alive(true, true, "not asked for long")
		second := s.begin("put b")
		second.noteFailure(errors.New("503"))
		alive(true, true, "has just refused")
		wait(defaultFailureTimeout)
		alive(false, true, "has refused for long")
		second.noteSuccess()
		alive(true, true, "takes again")
		second.done()
	})
}

func TestTroubleOfNamesOnlyOwnObjects(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newShipper(t, objectstoretest.Memory())
		attempt := func(number string) logpath.Path {
			p, err := logpath.Parse("s3://bucket/c/t/shop/r/run/test/" + number)
			if err != nil {
				t.Fatal(err)
			}
			return p
		}
		tasks := lifecycle.NewTasks(t.Context())
		defer tasks.Stop()
		for _, number := range []string{"10", "2"} {
			tasks.Go("put", func(ctx context.Context) {
				_ = s.withRetry(ctx, "put "+attempt(number).Status(), func() error { return errors.New(number) })
			})
		}
		time.Sleep(slowAfter)
		synctest.Wait()
		for number, want := range map[string]string{"1": "<nil>", "10": "10", "2": "2"} {
			got := fmt.Sprint(s.TroubleOf(attempt(number)))
			if got != want {
				t.Errorf("attempt %s has the error %s", number, got)
			}
		}
	})
}
