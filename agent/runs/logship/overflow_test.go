package logship

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"runtime/metrics"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// newLimitedShipper returns a Shipper with the given MaxLog and Quota.
func newLimitedShipper(b Bucket, limit, quota int64) *Shipper {
	return New(Config{Bucket: b, Log: discard(), MaxLog: limit, Quota: quota})
}

// cutLog describes a truncated log.
type cutLog struct {
	head, tail  int // the step's lines before and after the gap
	lines, text int64
	gaps        int
}

// checkCut checks that a truncated log of n lines matches its own gap message.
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
	l, stop := start(t, newLimitedShipper(b, limit, 0), t.TempDir())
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
	if !hasMessage(got, "the end") || !hasMessage(got, "further output is shown when the step finishes") {
		t.Error("the words of the agent are missing")
	}
}

// At the boundaries of the limit, nothing that fits is dropped, whether it was streamed or overflowed.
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
			l, stop := start(t, newLimitedShipper(b, limit, 0), t.TempDir())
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

// cursorOf returns the number of lines that a log has accepted.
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

// copyLog copies a log's directory, as a kill -9 would leave it.
func copyLog(t *testing.T, from string) string {
	t.Helper()
	to := t.TempDir()
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
	return to
}

// After a kill at any byte of a write to the spool or overflow, the log resumes without lost or
// duplicate lines.
func TestTornWritesResumeExactlyOnce(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		file  string
		lines int // written before the torn batch
	}{{"spool", 300}, {"overflow", 3000}} {
		t.Run(c.file, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			l, err := newLimitedShipper(objectstoretest.Memory(), 60<<10, 0).Open("a1", dir, testPath)
			if err != nil {
				t.Fatal(err)
			}
			write(t, l, 0, c.lines)
			if _, err := l.Manifest(); err != nil { // all is on disk
				t.Fatal(err)
			}
			before := lastSegment(t, dir, c.file)
			write(t, l, c.lines, c.lines+5)
			if err := l.Close(); err != nil {
				t.Fatal(err)
			}
			after := lastSegment(t, dir, c.file)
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
				l, err := newLimitedShipper(objectstoretest.Memory(), 60<<10, 0).Open("a1", torn, testPath)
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

// resume reopens a torn log, writes its missing lines and 20 more, and verifies the result.
func resume(t *testing.T, dir string, lines int, whole bool) {
	t.Helper()
	b := objectstoretest.Memory()
	l, stop := start(t, newLimitedShipper(b, 60<<10, 0), dir)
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

func lastSegment(t *testing.T, dir, name string) os.FileInfo {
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

// A log resumes after a kill at any point before, during or after an overflow and its replay.
func TestKillsAroundAnOverflow(t *testing.T) {
	t.Parallel()
	const n, step = 8000, 400
	dir, b := t.TempDir(), objectstoretest.Memory()
	for at := 0; at < n; {
		l, stop := start(t, newLimitedShipper(b, 100<<10, 0), dir)
		if from := cursorOf(t, l); from != at {
			t.Fatalf("the log goes on at line %d, want %d", from, at)
		}
		write(t, l, at, at+step)
		at += step
		stop()
	}
	// The replay is killed at each of its batches.
	for round := 0; ; round++ {
		l, err := newLimitedShipper(b, 100<<10, 0).Open("a1", dir, testPath)
		if err != nil {
			t.Fatal(err)
		}
		l.seal()
		over := l.overflow != nil
		for range round + 1 { // a batch that is dropped entirely writes nothing
			if l.overflow == nil {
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
	l, stop := start(t, newLimitedShipper(b, 100<<10, 0), dir)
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

// A live reader immediately sees the overflow notice, and later the tail with the same record
// numbers as in the bucket.
func TestFollowingAcrossTheCut(t *testing.T) {
	t.Parallel()
	b := objectstoretest.Memory()
	s := newLimitedShipper(b, 20<<10, 0)
	l, stop := start(t, s, t.TempDir())
	defer stop()
	write(t, l, 0, 4000)
	var seen []logpath.Record
	for !hasMessage(seen, "shown when the step finishes") {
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

// The truncation mark from Lacks survives a kill, in the spool and in the overflow.
func TestLacksOutlivesAKill(t *testing.T) {
	t.Parallel()
	for name, lines := range map[string]int{"streaming": 10, "overflown": 4000} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, b := t.TempDir(), objectstoretest.Memory()
			l, err := newLimitedShipper(b, 100<<10, 0).Open("a1", dir, testPath)
			if err != nil {
				t.Fatal(err)
			}
			write(t, l, 0, lines)
			l.Lacks("the rest is missing")
			if err := l.Close(); err != nil {
				t.Fatal(err)
			}
			l, stop := start(t, newLimitedShipper(b, 100<<10, 0), dir)
			defer stop()
			m, err := l.Finish(t.Context())
			if err != nil || !m.Truncated {
				t.Errorf("%+v, %v", m, err)
			}
			if !hasMessage(fetch(t, b, m), "the rest is missing") {
				t.Error("the word on it is missing")
			}
		})
	}
}

// A gap record from the runtime also marks the log as truncated.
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
	if !hasMessage(fetch(t, b, m), "some is missing") {
		t.Error("the word on it is missing")
	}
}

// countMessages counts the agent's messages that contain part.
func countMessages(records []logpath.Record, part string) (n int) {
	for _, r := range records {
		if r.Stream == logpath.System && strings.Contains(string(r.Data), part) {
			n++
		}
	}
	return n
}

// A replay runs at the speed of the disk, so its garbage decides the agent's peak memory.
// The test is not parallel, because it reads the allocations of the whole process.
func TestReplayReusesItsBuffers(t *testing.T) {
	const lines, limit = 300_000, 32 << 20
	l, stop := start(t, newLimitedShipper(objectstoretest.Memory(), limit, 0), t.TempDir())
	defer stop()
	record := runtime.Record{Time: time.Unix(1, 0), Data: bytes.Repeat([]byte("x"), 110)}
	for range lines {
		if err := l.Write(record); err != nil {
			t.Fatal(err)
		}
	}
	allocated := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(allocated)
	before := allocated[0].Value.Uint64()
	if _, err := l.Finish(t.Context()); err != nil {
		t.Fatal(err)
	}
	metrics.Read(allocated)
	const replayed = limit / 2
	if got := allocated[0].Value.Uint64() - before; got > 4*replayed {
		t.Errorf("replaying %d MiB allocated %d MiB", replayed>>20, got>>20)
	}
}
