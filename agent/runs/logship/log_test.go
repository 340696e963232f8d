package logship

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

type contextT = context.Context

func TestWholeLogArrives(t *testing.T) {
	t.Parallel()
	b := objectstoretest.Memory()
	l, stop := start(t, newShipper(t, b), t.TempDir())
	defer stop()
	const n = 40_000
	write(t, l, 0, n)
	l.Say("bye from %s", "the agent")
	m, err := l.Finish(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if m.Lines != n+1 || m.Truncated {
		t.Errorf("manifest %+v", m)
	}
	got := fetch(t, b, m)
	checkLines(t, got, n)
	if !hasMessage(got, "bye from the agent") {
		t.Error("the agent's own line is missing")
	}
	if err := l.Write(line(0)); err == nil {
		t.Error("a log that has ended takes more")
	}
}

func TestEmptyLog(t *testing.T) {
	t.Parallel()
	b := objectstoretest.Memory()
	l, stop := start(t, newShipper(t, b), t.TempDir())
	defer stop()
	m, err := l.Finish(t.Context())
	if err != nil || m.Lines != 0 || m.Chunks != 0 {
		t.Fatalf("%+v, %v", m, err)
	}
	fetch(t, b, m)
}

// A log of one chunk needs no index or chunk list. After a restart it is uploaded again with an
// index, because a reader may have seen a shorter version.
func TestShortLog(t *testing.T) {
	t.Parallel()
	b := objectstoretest.Memory()
	dir := t.TempDir()
	for _, resumed := range []bool{false, true} {
		l, stop := start(t, newShipper(t, b), dir)
		if !resumed {
			write(t, l, 0, 3)
		}
		m, err := l.Finish(t.Context())
		stop()
		if err != nil || m.Chunks != 1 {
			t.Fatalf("%+v, %v", m, err)
		}
		checkLines(t, fetch(t, b, m), 3)
		if _, err := b.Stat(t.Context(), testPath.Index()); (err == nil) != resumed {
			t.Errorf("taken up again %t: the index: %v", resumed, err)
		}
		if _, err := os.Stat(filepath.Join(dir, shippedFile)); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("there is a list of chunks: %v", err)
		}
	}
}

// A restart at any moment resumes exactly once: the runtime is asked for what
// follows the cursor, and nothing is lost or doubled.
func TestRestartsResumeExactlyOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b, dir := objectstoretest.Memory(), t.TempDir()
		const n = 3000
		for round := range 30 {
			l, stop := start(t, newShipper(t, b), dir)
			from := 0
			if c := l.Cursor(); c != "" {
				if err := json.Unmarshal([]byte(c), &from); err != nil {
					t.Fatal(err)
				}
			}
			to := min(from+137, n)
			write(t, l, from, to)
			time.Sleep(time.Duration(round) * 100 * time.Millisecond) // some rounds ship, some only write
			if round%4 == 0 {
				appendTornBatch(t, l)
			}
			stop()
		}
		l, stop := start(t, newShipper(t, b), dir)
		defer stop()
		var from int
		if err := json.Unmarshal([]byte(l.Cursor()), &from); err != nil {
			t.Fatal(err)
		}
		write(t, l, from, n)
		m, err := l.Finish(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		checkLines(t, fetch(t, b, m), n)
	})
}

// appendTornBatch simulates a kill during a write by leaving a batch without its trailer.
func appendTornBatch(t *testing.T, l *Log) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	torn := new(logpath.Writer).Append(bytes.Clone(l.batch), logpath.Record{Time: time.Unix(1, 1), Stream: logpath.Stdout, Data: []byte("torn")})
	if _, err := l.file.append(torn[:len(torn)-3]); err != nil {
		t.Fatal(err)
	}
	l.batch = nil
	l.last.Lines, l.sum.Lines = l.lines, l.lines
}

func TestOutageCostsNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := objectstoretest.Memory()
		b.Down(true)
		l, stop := start(t, newShipper(t, b), t.TempDir())
		defer stop()
		write(t, l, 0, 50_000)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		if _, err := l.Finish(ctx); err == nil {
			t.Fatal("finished without a store")
		}
		if m, err := l.Manifest(); err != nil || m.Lines != 50_000 {
			t.Fatalf("manifest %+v, %v", m, err)
		}
		b.Down(false)
		m, err := l.Finish(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		checkLines(t, fetch(t, b, m), 50_000)
		if m.Chunks > 10 {
			t.Errorf("%d chunks: they do not grow under load", m.Chunks)
		}
	})
}

// If its context ends, Finish returns the manifest of the uploaded part.
func TestLogThatDoesNotArrive(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := objectstoretest.Memory()
		l, stop := start(t, newShipper(t, b), t.TempDir())
		defer stop()
		write(t, l, 0, 100)
		time.Sleep(2 * chunkAge)
		want, err := l.Manifest()
		if err != nil || want.Lines != 100 || want.Chunks != 1 {
			t.Fatalf("manifest %+v, %v", want, err)
		}
		want.Truncated = true
		b.Down(true)
		write(t, l, 100, 200)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if got, err := l.Finish(ctx); got != want || err == nil {
			t.Errorf("%+v, %v, want %+v", got, err, want)
		}
	})
}

func TestSlowLogShipsEveryTwoSeconds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := objectstoretest.Memory()
		l, stop := start(t, newShipper(t, b), t.TempDir())
		defer stop()
		for i := range 40 {
			write(t, l, i, i+1)
			time.Sleep(500 * time.Millisecond)
		}
		synctest.Wait()
		var x logpath.Index
		if err := json.Unmarshal(get(t, b, testPath.Index()), &x); err != nil {
			t.Fatal(err)
		}
		if len(x.Chunks) < 4 || len(x.Chunks) > 10 || x.Complete {
			t.Errorf("after 20 s the index, at most 10 s old, has %d chunks", len(x.Chunks))
		}
		if n := len(b.Keys()); n < 9 || n > 13 {
			t.Errorf("%d objects after 20 s: %v", n, b.Keys())
		}
	})
}

func TestTail(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newShipper(t, objectstoretest.Memory())
		l, stop := start(t, s, t.TempDir())
		defer stop()
		begin := time.Now()
		if r, next, end, err := s.Tail(t.Context(), "a1", 0, 10, 3*time.Second); err != nil || len(r) != 0 || next != 0 || end {
			t.Fatalf("%v %d %v %v", r, next, end, err)
		}
		if time.Since(begin) != 3*time.Second {
			t.Error("an empty tail does not wait")
		}
		write(t, l, 0, 20_000)
		var all []logpath.Record
		next, end := int64(0), false
		for int64(len(all)) < 20_000 {
			var r []logpath.Record
			var err error
			r, next, end, err = s.Tail(t.Context(), "a1", next, 700, time.Second)
			if err != nil || len(r) == 0 || end {
				t.Fatalf("%d records, end %v, %v", len(r), end, err)
			}
			all = append(all, r...)
		}
		checkLines(t, all, 20_000)
		if _, err := l.Finish(t.Context()); err != nil {
			t.Fatal(err)
		}
		if r, n, end, err := s.Tail(t.Context(), "a1", next, 10, time.Minute); err != nil || len(r) != 0 || n != 20_000 || !end {
			t.Fatalf("at the end: %v %d %v %v", r, n, end, err)
		}
		if r, n, end, err := s.Tail(t.Context(), "a1", 19_990, 100, 0); err != nil || len(r) != 10 || n != 20_000 || !end {
			t.Fatalf("the last ten: %d %d %v %v", len(r), n, end, err)
		}
		if _, _, _, err := s.Tail(t.Context(), "other", 0, 10, 0); ci.KindOf(err) != ci.NotFound {
			t.Errorf("unknown attempt: %v", err)
		}
	})
}

// A live reader sees a line within batchAge, without waiting for the next chunk.
func TestTailIsPrompt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newShipper(t, objectstoretest.Memory())
		l, stop := start(t, s, t.TempDir())
		defer stop()
		write(t, l, 0, 1)
		begin := time.Now()
		r, _, _, err := s.Tail(t.Context(), "a1", 0, 10, time.Minute)
		if err != nil || len(r) != 1 || time.Since(begin) > 100*time.Millisecond {
			t.Errorf("%d records after %s, %v", len(r), time.Since(begin), err)
		}
	})
}

// During a store outage, only the agent can serve uploaded records. Even after a restart it serves
// all that are on its disk, and reports the first one's number.
func TestTailOfWhatIsShipped(t *testing.T) {
	t.Parallel()
	for name, rounds := range map[string]int{"all is on disk": 3, "the beginning is given back": 15} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				const each = 3000
				b, dir := objectstoretest.Memory(), t.TempDir()
				s := newLimitedShipper(b, 1<<30, 4<<20)
				l, stop := start(t, s, dir)
				for i := range rounds {
					write(t, l, i*each, (i+1)*each)
					time.Sleep(2 * chunkAge)
				}
				b.Down(true)
				before := tailAll(t, s, rounds*each)
				stop()
				s = newLimitedShipper(b, 1<<30, 4<<20)
				_, stop = start(t, s, dir)
				defer stop()
				after := tailAll(t, s, rounds*each)
				if after > before || (after > 0) != (rounds > 3) {
					t.Errorf("the agent has records from %d on, after a restart from %d on", before, after)
				}
			})
		})
	}
}

// tailAll reads all that the agent has of a log of n lines and returns where it begins.
func tailAll(t *testing.T, s *Shipper, n int) (first int64) {
	t.Helper()
	_, first, _, err := s.Tail(t.Context(), "a1", 0, 1, 0)
	if err == nil {
		first = 0
	} else if ci.KindOf(err) != ci.NotFound || first == 0 {
		t.Fatalf("the beginning: %v, the first is %d", err, first)
	}
	for at := first; at < int64(n); {
		records, next, _, err := s.Tail(t.Context(), "a1", at, 1000, 0)
		if err != nil || len(records) == 0 {
			t.Fatalf("%d records from %d on: %v", len(records), at, err)
		}
		for i, r := range records {
			if want := line(int(at) + i); !bytes.Equal(r.Data, want.Data) {
				t.Fatalf("record %d is %q", int(at)+i, r.Data)
			}
		}
		at = next
	}
	return first
}

func TestBrokenDiskIsAnError(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := newShipper(t, objectstoretest.Memory())
	l, err := s.Open("a1", dir, testPath)
	if err != nil {
		t.Fatal(err)
	}
	l.file.prefix = filepath.Join(dir, "no", "such", "folder") // any write error but that of a full disk will do
	for range 10_000 {
		if err = l.Write(line(1)); err != nil {
			break
		}
	}
	if err == nil {
		t.Fatal("records vanish without an error")
	}
	if err := l.Close(); err == nil {
		t.Error("closing does not tell that the end is lost")
	}
}

// The index of a step that prints occasionally stays far below the readers' limit of 16 MiB,
// however long it runs.
func TestIndexStaysSmall(t *testing.T) {
	t.Parallel()
	entry, err := json.Marshal(logpath.Chunk{N: 100_000, Line: 1e7, Lines: 100, Byte: 1e9, Bytes: 10_000, Time: time.Unix(1e9, 1)})
	if err != nil {
		t.Fatal(err)
	}
	chunks := 0
	for run := time.Duration(0); run < 30*24*time.Hour; chunks++ {
		age, _ := uploadIntervals(chunks)
		run += age
	}
	if size := chunks * len(entry); size > 10<<20 {
		t.Errorf("after a month the index has %d chunks, %d bytes", chunks, size)
	}
	if age, index := uploadIntervals(900); age != chunkAge || index != indexAge {
		t.Errorf("half an hour: %s, %s", age, index)
	}
}
