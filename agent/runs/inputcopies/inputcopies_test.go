package inputcopies

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

var someSum = strings.Repeat("ab", 32)

func keep(s *Set, sum string, size int64) {
	w := s.NewWriter(size)
	defer w.Discard()
	_, _ = w.Write([]byte("text"))
	w.Keep(sum)
}

func has(s *Set, sum string) bool {
	f, err := s.Open(sum)
	return err == nil && f.Close() == nil
}

func TestCopiesStayWithTheirAttempt(t *testing.T) {
	t.Parallel()
	h := New(t.TempDir())
	own, other := h.Create("s3://b/c/t/shop/r/1/build/1-1"), h.Create("s3://b/c/t/bank/r/2/build/1-1")
	keep(own, someSum, 4)
	if !has(own, someSum) || has(other, someSum) || has(other, "../"+filepath.Base(own.dir)+"/"+someSum) {
		t.Error("a copy is missing, or another attempt's set reaches it")
	}
}

func TestNoCopyFillsTheDisk(t *testing.T) {
	t.Parallel()
	s := New(t.TempDir()).Create("attempt")
	keep(s, someSum, 1<<60)
	keep(s, "no checksum", 4)
	files, err := os.ReadDir(s.dir)
	if err != nil || len(files) > 0 {
		t.Errorf("the set has %v (%v)", files, err)
	}
}

func TestTrimDeletesIdleSets(t *testing.T) {
	t.Parallel()
	h := New(t.TempDir())
	keep(h.Create("attempt"), someSum, 4)
	for _, c := range []struct {
		idle time.Duration
		sets int
	}{{idle: maxIdle / 2, sets: 1}, {idle: 2 * maxIdle}} {
		err := h.Trim(time.Now().Add(c.idle))
		if err != nil || len(h.List()) != c.sets {
			t.Errorf("after %s, there are %d sets (%v)", c.idle, len(h.List()), err)
		}
	}
}
