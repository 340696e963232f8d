package s3gate

import (
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
)

// An attempt's concurrent uploads share one disk quota.
func TestBodiesOfAnAttemptShareTheSpoolLimit(t *testing.T) {
	t.Parallel()
	const size = 3 * keepInMemory
	var quota atomic.Int64
	quota.Store(size + size/2)
	send := func() *replay {
		r := newReplay(strings.NewReader(strings.Repeat("x", size)), size, t.TempDir(), &quota)
		t.Cleanup(r.close)
		body, err := r.next()
		if err != nil {
			t.Fatal(err)
		}
		if n, err := io.Copy(io.Discard, body); n != size || err != nil {
			t.Fatalf("%d bytes, %v", n, err)
		}
		return r
	}
	first, second := send(), send()
	if _, err := first.next(); err != nil {
		t.Errorf("the first one: %v", err)
	}
	if _, err := second.next(); !errors.Is(err, errNotKept) {
		t.Errorf("the second one: %v", err)
	}
	first.close()
	if _, err := send().next(); err != nil {
		t.Errorf("a third one, after the first: %v", err)
	}
}
