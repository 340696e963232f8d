package batch

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
)

func TestCallsThatWaitShareARequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sent [][]int
		answer := make(chan struct{})
		s := &Sender[int, int]{Tasks: lifecycle.NewTasks(t.Context()), MaxBytes: 10}
		s.Send = func(ctx context.Context, requests []int) []int {
			sent = append(sent, requests)
			if <-answer; ctx.Err() != nil {
				t.Error("a caller has canceled the batch")
			}
			return requests
		}
		impatient, giveUp := context.WithCancel(t.Context())
		call := func(ctx context.Context, size int, want error) {
			go func() {
				if got, err := s.Do(ctx, size, size); !errors.Is(err, want) || err == nil && got != size {
					t.Errorf("call %d = %d, %v; want the error %v", size, got, err, want)
				}
			}()
			synctest.Wait()
		}
		call(impatient, 1, ErrUnanswered)
		call(t.Context(), 2, nil)
		call(impatient, 3, ErrNotSent)
		call(t.Context(), 8, nil)
		call(t.Context(), 50, nil)
		call(t.Context(), 4, nil)
		giveUp()
		synctest.Wait()
		close(answer)
		synctest.Wait()
		call(t.Context(), 5, nil)
		if err := s.Tasks.Stop(); err != nil {
			t.Error(err)
		}
		call(t.Context(), 6, ErrNotSent)
		if got := fmt.Sprint(sent); got != "[[1] [2 8] [50] [4] [5]]" {
			t.Errorf("sent %s", got)
		}
	})
}

// hangingSender never answers a batch that begins with "hang" until release is closed.
func hangingSender(t *testing.T) (s *Sender[string, string], release chan struct{}) {
	release = make(chan struct{})
	s = &Sender[string, string]{Tasks: lifecycle.NewTasks(t.Context()), MaxBytes: 10}
	s.Send = func(_ context.Context, requests []string) []string {
		if requests[0] == "hang" {
			<-release
		}
		return requests
	}
	go func() {
		if got, err := s.Do(context.Background(), "hang", 1); got != "hang" || err != nil {
			t.Errorf("the overdue call = %q, %v", got, err)
		}
	}()
	synctest.Wait()
	return s, release
}

func TestAnOverdueBatchDelaysOnlyTheNextOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, release := hangingSender(t)
		defer close(release)
		began := time.Now()
		for _, request := range []string{"second", "third"} {
			if got, err := s.Do(t.Context(), request, 1); got != request || err != nil || time.Since(began) != MaxDelay {
				t.Errorf("%s = %q, %v after %s", request, got, err, time.Since(began))
			}
		}
	})
}

func TestACallBehindAnOverdueBatchEndsWithTheTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, release := hangingSender(t)
		defer close(release)
		time.AfterFunc(MaxDelay/2, func() { _ = s.Tasks.Stop() })
		if _, err := s.Do(t.Context(), "second", 1); !errors.Is(err, ErrNotSent) {
			t.Errorf("Do = %v", err)
		}
	})
}
