package logship

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/agent/runtime"
	"github.com/slipway-ci/slipway/shared/logpath"
	"github.com/slipway-ci/slipway/shared/objectstore/objectstoretest"
)

// small returns a shipper whose logs hold max bytes of text.
func small(b Bucket, limit, quota int64) *Shipper {
	return New(Config{Bucket: b, Log: discard(), MaxLog: limit, Quota: quota})
}

// cutLog is a log that is cut, taken apart.
type cutLog struct {
	head, tail  int // how many lines of the step stand before and behind the cut
	lines, text int64
	gaps        int
}

// checkCut holds a cut log of n lines to what it says of itself.
func checkCut(t *testing.T, got []logpath.Record, n int) cutLog {
	t.Helper()
	var c cutLog
	next := 0
	for _, r := range got {
		if r.Stream == logpath.System {
			var lines, text int64
			if k, _ := fmt.Sscanf(string(r.Data), "%d lines (%d bytes) left out here", &lines, &text); k == 2 {
				want := int64(0)
				for i := range int(lines) {
					want += int64(len(line(next+i).Data)) + 1
				}
				if text != want {
					t.Fatalf("%q; the %d lines from %d on have %d bytes", r.Data, lines, next, want)
				}
				c.lines, c.text, c.gaps = c.lines+lines, c.text+text, c.gaps+1
				next += int(lines)
			}
			continue
		}
		if !bytes.Equal(r.Data, line(next).Data) {
			t.Fatalf("line %d is %q", next, r.Data)
		}
		if next++; c.gaps == 0 {
			c.head++
		} else {
			c.tail++
		}
	}
	if next != n {
		t.Fatalf("the log and its gaps have %d lines, written were %d", next, n)
	}
	return c
}

func TestHeadAndTailAreKept(t *testing.T) {
	t.Parallel()
	const n, limit = 60_000, 400 << 10
	b := objectstoretest.Memory()
	l, stop := start(t, small(b, limit, 0), t.TempDir())
	defer stop()
	write(t, l, 0, n)
	l.Say("the end")
	m, err := l.Finish(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	got := fetch(t, b, m)
	c := checkCut(t, got, n)
	if !m.Truncated || m.Bytes > limit || m.Bytes < limit-100 || c.gaps != 1 || c.lines == 0 {
		t.Errorf("manifest %+v of a log that is cut %+v", m, c)
	}
	half := limit / 2 / len("line 12345 xxxxxxx\n")
	if c.head < half/2 || c.tail < half/2 {
		t.Errorf("head and tail are not halves: %+v", c)
	}
	if !says(got, "the end") || !says(got, "further output is shown when the step finishes") {
		t.Error("the words of the agent are missing")
	}
}

// The edges of the limit: nothing is left out that fits, whatever way it went.
func TestLimitEdges(t *testing.T) {
	t.Parallel()
	const limit = 2000
	for _, c := range []struct {
		name  string
		sizes []int // of the lines, newlines not counted
		cut   int   // lines left out
	}{
		{"nothing", nil, 0},
		{"one byte below", []int{499, 499, 499, 498}, 0},
		{"just full", []int{499, 499, 499, 499}, 0},
		{"one byte above", []int{499, 499, 499, 500}, 1},
		{"one line above all", []int{4000}, 1},
		{"a large one at the end", []int{10, 10, 4000}, 1},
		{"a large one in the middle", []int{10, 1995, 10}, 1},
		{"empty lines", make([]int, 2500), 500},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			b := objectstoretest.Memory()
			l, stop := start(t, small(b, limit, 0), t.TempDir())
			defer stop()
			for i, n := range c.sizes {
				if err := l.Write(runtime.Record{Data: bytes.Repeat([]byte{byte('a' + i%26)}, n), Cursor: "x"}); err != nil {
					t.Fatal(err)
				}
			}
			m, err := l.Finish(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			kept := 0
			for _, r := range fetch(t, b, m) {
				if r.Stream != logpath.System {
					kept++
				}
			}
			if kept != len(c.sizes)-c.cut || m.Truncated != (c.cut > 0) || m.Bytes > limit {
				t.Errorf("%d of %d lines are kept, want %d to be left out; %+v", kept, len(c.sizes), c.cut, m)
			}
		})
	}
}

// cursorOf is how many lines a log has taken.
func cursorOf(t *testing.T, l *Log) int {
	t.Helper()
	from := 0
	if c := l.Cursor(); c != "" {
		if err := json.Unmarshal([]byte(c), &from); err != nil {
			t.Fatal(err)
		}
	}
	return from
}

// copyLog copies a log's folder, as a kill -9 would leave it.
func copyLog(t *testing.T, from string) string {
	t.Helper()
	to := t.TempDir()
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
	return to
}

// A kill at any byte of a write leaves a log that goes on without a line lost or
// doubled, in the spool and in the overflow.
func TestTornWritesResumeExactlyOnce(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		file  string
		lines int // that are there before the batch that is torn
	}{{"spool", 300}, {"overflow", 3000}} {
		t.Run(c.file, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			l, err := small(objectstoretest.Memory(), 60<<10, 0).Open("a1", dir, place)
			if err != nil {
				t.Fatal(err)
			}
			write(t, l, 0, c.lines)
			if _, err := l.Manifest(); err != nil { // all is on disk
				t.Fatal(err)
			}
			before := lastPart(t, dir, c.file)
			write(t, l, c.lines, c.lines+5)
			if err := l.Close(); err != nil {
				t.Fatal(err)
			}
			after := lastPart(t, dir, c.file)
			if before.Name() != after.Name() || after.Size() <= before.Size() {
				t.Fatalf("the last batch is not at the end of %s: %d, %d bytes", after.Name(), before.Size(), after.Size())
			}
			for size := before.Size(); size <= after.Size(); size++ {
				torn := copyLog(t, dir)
				if err := os.Truncate(filepath.Join(torn, after.Name()), size); err != nil {
					t.Fatal(err)
				}
				whole := size == after.Size()
				if (size-before.Size())%53 == 0 || whole {
					resume(t, torn, c.lines, whole)
					continue
				}
				l, err := small(objectstoretest.Memory(), 60<<10, 0).Open("a1", torn, place)
				if err != nil {
					t.Fatal(err)
				}
				if at := cursorOf(t, l); at != c.lines {
					t.Fatalf("with %d bytes of the batch the log goes on at line %d of %d", size-before.Size(), at, c.lines)
				}
				if err := l.Close(); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

// resume takes up a torn log, writes what it lacks up to 20 lines more, and
// holds the result to what was written.
func resume(t *testing.T, dir string, lines int, whole bool) {
	t.Helper()
	b := objectstoretest.Memory()
	l, stop := start(t, small(b, 60<<10, 0), dir)
	defer stop()
	at := cursorOf(t, l)
	if want := lines + 5; whole && at != want || !whole && at != lines {
		t.Fatalf("the log goes on at line %d of %d (whole %v)", at, lines, whole)
	}
	write(t, l, at, lines+20)
	m, err := l.Finish(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if c := checkCut(t, fetch(t, b, m), lines+20); m.Truncated != (c.lines > 0) {
		t.Fatalf("%+v, %+v", m, c)
	}
}

func lastPart(t *testing.T, dir, name string) os.FileInfo {
	t.Helper()
	all, err := filepath.Glob(filepath.Join(dir, name+".*"))
	if err != nil || len(all) == 0 {
		t.Fatalf("%v, %v", all, err)
	}
	info, err := os.Stat(all[len(all)-1])
	if err != nil {
		t.Fatal(err)
	}
	return info
}

// Kills before, in and behind an overflow and its replay: every state of the
// folder that was ever there is one to go on from.
func TestKillsAroundAnOverflow(t *testing.T) {
	t.Parallel()
	const n, step = 8000, 400
	dir, b := t.TempDir(), objectstoretest.Memory()
	for at := 0; at < n; {
		l, stop := start(t, small(b, 100<<10, 0), dir)
		if from := cursorOf(t, l); from != at {
			t.Fatalf("the log goes on at line %d, want %d", from, at)
		}
		write(t, l, at, at+step)
		at += step
		stop()
	}
	// The replay is killed at each of its batches.
	for round := 0; ; round++ {
		l, err := small(b, 100<<10, 0).Open("a1", dir, place)
		if err != nil {
			t.Fatal(err)
		}
		l.seal()
		over := l.over != nil
		for range round + 1 { // what is left out alone leaves no trace
			if l.over == nil {
				break
			}
			if _, err := l.replay(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		if !over {
			t.Logf("%d kills in the replay", round)
			break
		}
	}
	l, stop := start(t, small(b, 100<<10, 0), dir)
	defer stop()
	if at := cursorOf(t, l); at != n {
		t.Errorf("behind the replay the cursor is %d, want %d", at, n)
	}
	m, err := l.Finish(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	c := checkCut(t, fetch(t, b, m), n)
	if m.Bytes > 100<<10 || c.gaps != 1 || c.tail == 0 {
		t.Errorf("%+v, %+v", m, c)
	}
}

// Whoever follows sees the word on the cut at once, and the end under numbers
// that the bucket has too.
func TestFollowingAcrossTheCut(t *testing.T) {
	t.Parallel()
	b := objectstoretest.Memory()
	s := small(b, 20<<10, 0)
	l, stop := start(t, s, t.TempDir())
	defer stop()
	write(t, l, 0, 4000)
	var seen []logpath.Record
	for !says(seen, "shown when the step finishes") {
		r, next, end, err := s.Tail(t.Context(), "a1", int64(len(seen)), 1000, 10*time.Second)
		if err != nil || len(r) == 0 || end {
			t.Fatalf("%d records, end %v, %v", len(r), end, err)
		}
		if seen = append(seen, r...); next != int64(len(seen)) {
			t.Fatalf("the next is %d behind %d", next, len(seen))
		}
	}
	if r, _, end, err := s.Tail(t.Context(), "a1", int64(len(seen)), 1000, 0); len(r) > 0 || end || err != nil {
		t.Fatalf("behind the cut, while the step runs: %d records, end %v, %v", len(r), end, err)
	}
	m, err := l.Finish(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for end := false; !end; {
		var r []logpath.Record
		r, _, end, err = s.Tail(t.Context(), "a1", int64(len(seen)), 1000, time.Second)
		if err != nil {
			t.Fatal(err)
		}
		seen = append(seen, r...)
	}
	stored := fetch(t, b, m)
	if len(stored) != len(seen) {
		t.Fatalf("followed were %d records, stored are %d", len(seen), len(stored))
	}
	for i := range seen {
		if !bytes.Equal(seen[i].Data, stored[i].Data) {
			t.Fatalf("record %d is %q live and %q in the bucket", i, seen[i].Data, stored[i].Data)
		}
	}
}

// That a log lacks something is not forgotten, wherever it is said.
func TestLacksOutlivesAKill(t *testing.T) {
	t.Parallel()
	for name, lines := range map[string]int{"streaming": 10, "overflown": 4000} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, b := t.TempDir(), objectstoretest.Memory()
			l, err := small(b, 100<<10, 0).Open("a1", dir, place)
			if err != nil {
				t.Fatal(err)
			}
			write(t, l, 0, lines)
			l.Lacks("the rest is missing")
			if err := l.Close(); err != nil {
				t.Fatal(err)
			}
			l, stop := start(t, small(b, 100<<10, 0), dir)
			defer stop()
			m, err := l.Finish(t.Context())
			if err != nil || !m.Truncated {
				t.Errorf("%+v, %v", m, err)
			}
			if !says(fetch(t, b, m), "the rest is missing") {
				t.Error("the word on it is missing")
			}
		})
	}
}

// Nor is it when the runtime says so.
func TestGap(t *testing.T) {
	t.Parallel()
	dir, b := t.TempDir(), objectstoretest.Memory()
	l, stop := start(t, newShipper(t, b), dir)
	defer stop()
	write(t, l, 0, 10)
	r := line(10)
	r.Gap, r.Data = true, []byte("some is missing")
	if err := l.Write(r); err != nil {
		t.Fatal(err)
	}
	m, err := l.Finish(t.Context())
	if err != nil || !m.Truncated {
		t.Errorf("%+v, %v", m, err)
	}
	if !says(fetch(t, b, m), "some is missing") {
		t.Error("the word on it is missing")
	}
}

// words counts how often the agent says something.
func words(records []logpath.Record, part string) (n int) {
	for _, r := range records {
		if r.Stream == logpath.System && strings.Contains(string(r.Data), part) {
			n++
		}
	}
	return n
}
