package logship

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// onDisk returns the total size of the files in dir.
func onDisk(t *testing.T, dir string) (n int64) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if info, err := e.Info(); err == nil { // the file may have just been deleted
			n += info.Size()
		}
	}
	return n
}

// startOtherLog opens another log of the shipper and runs it.
func startOtherLog(t *testing.T, s *Shipper, attempt ci.AttemptID, dir string) (*Log, func()) {
	t.Helper()
	// Use a separate path, or its chunks would replace the first log's.
	l, err := s.Open(attempt, dir, logpath.New("s3://b/c", "t", "r", string(attempt), 1, 7))
	if err != nil {
		t.Fatal(err)
	}
	tasks := lifecycle.NewTasks(t.Context())
	tasks.Go("log", func(ctx context.Context) { _ = l.Run(ctx) })
	return l, func() {
		if err := tasks.Stop(); err != nil {
			t.Error(err)
		}
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	}
}

// During a store outage, logs stay within the quota and none fails. Afterward the retained lines
// are uploaded, and the gap is reported.
func TestQuotaHoldsWhileTheStoreIsAway(t *testing.T) {
	t.Parallel()
	const quota, n = 4 << 20, 120_000
	b := objectstoretest.Memory()
	b.Down(true)
	s := newLimitedShipper(b, 1<<30, quota)
	flood, stopFlood := start(t, s, t.TempDir())
	defer stopFlood()
	quietDir := t.TempDir()
	quiet, stopQuiet := startOtherLog(t, s, "a2", quietDir)
	defer stopQuiet()
	write(t, quiet, 0, 10)
	for i := 0; i < n; i += 1000 {
		write(t, flood, i, i+1000)
		if used := onDisk(t, flood.dir) + onDisk(t, quiet.dir); used > quota+quota/8 {
			t.Fatalf("after %d lines %d bytes are on disk, the quota is %d", i, used, quota)
		}
	}
	write(t, quiet, 10, 20) // it has its share, and is followed live
	if r, _, _, err := s.Tail(t.Context(), "a2", 10, 10, 10*time.Second); err != nil || len(r) == 0 {
		t.Errorf("the quiet log is not followed: %d records, %v", len(r), err)
	}
	b.Down(false)
	m, err := flood.Finish(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	got := fetch(t, b, m)
	c := checkCut(t, got, n)
	if !m.Truncated || c.head < 1000 || c.tail < 1000 || !hasMessage(got, "no disk space left for logs") {
		t.Errorf("%+v, %+v", m, c)
	}
	t.Logf("of %d lines %d were left out: %+v", n, c.lines, m)
	if m, err := quiet.Finish(t.Context()); err != nil || m.Truncated || m.Lines != 20 {
		t.Errorf("the quiet log: %+v, %v", m, err)
	}
}

// A log that has overflowed resumes streaming when quota is free, and loses nothing that fit on disk.
func TestStreamingGoesOnAfterAnOutage(t *testing.T) {
	t.Parallel()
	const quota = 4 << 20
	b := objectstoretest.Memory()
	b.Down(true)
	s := newLimitedShipper(b, 1<<30, quota)
	l, stop := start(t, s, t.TempDir())
	defer stop()
	n := 0
	for over := false; !over; n += 100 {
		write(t, l, n, n+100)
		l.mu.Lock()
		over = l.overflow != nil
		l.mu.Unlock()
	}
	b.Down(false)
	l.await(t, func() bool { return l.overflow == nil })
	write(t, l, n, n+1000)
	n += 1000
	// A second outage, a second overflow.
	b.Down(true)
	for over := false; !over; n += 100 {
		write(t, l, n, n+100)
		l.mu.Lock()
		over = l.overflow != nil
		l.mu.Unlock()
	}
	b.Down(false)
	m, err := l.Finish(t.Context())
	if err != nil || m.Truncated {
		t.Fatalf("%+v, %v", m, err)
	}
	got := fetch(t, b, m)
	checkLines(t, got, n)
	if k := countMessages(got, "no disk space left for logs"); k != 2 {
		t.Errorf("%d words on two overflows", k)
	}
}

// await waits until ok, which it calls under the lock, returns true.
func (l *Log) await(t *testing.T, ok func() bool) {
	t.Helper()
	late := time.NewTimer(time.Minute)
	defer late.Stop()
	for {
		l.mu.Lock()
		done, changed := ok(), l.changed
		l.mu.Unlock()
		if done {
			return
		}
		select {
		case <-changed:
		case <-late.C:
			t.Fatal("it did not come to that within a minute")
		}
	}
}

// While the store is available, a long log uses little disk space.
func TestSpoolIsGivenBack(t *testing.T) {
	t.Parallel()
	b := objectstoretest.Memory()
	s := newLimitedShipper(b, 1<<40, 0)
	dir := t.TempDir()
	l, stop := start(t, s, dir)
	defer stop()
	data := make([]byte, 4000)
	for i := range data {
		data[i] = 'a' + byte(i%7)
	}
	for range 40_000 { // 160 MB
		if err := l.Write(runtime.Record{Time: time.Unix(1, 0), Data: data}); err != nil {
			t.Fatal(err)
		}
		l.await(t, func() bool { return l.size-l.shipped.offset < 24<<20 }) // the store keeps up
	}
	if used := onDisk(t, dir); used > 64<<20 {
		t.Errorf("%d bytes are on disk", used)
	}
	if _, _, _, err := s.Tail(t.Context(), "a1", 0, 10, 0); ci.KindOf(err) != ci.NotFound {
		t.Errorf("the beginning, which only the bucket has: %v", err)
	}
	m, err := l.Finish(t.Context())
	if err != nil || m.Lines != 40_000 || m.Truncated {
		t.Fatalf("%+v, %v", m, err)
	}
	if r, next, end, err := s.Tail(t.Context(), "a1", -3, 10, 0); err != nil || len(r) != 3 || next != 40_000 || !end {
		t.Errorf("the last three: %d records, next %d, end %v, %v", len(r), next, end, err)
	}
	if all, err := filepath.Glob(filepath.Join(dir, "spool.*")); err != nil || len(all) > 3 {
		t.Errorf("%v, %v", all, err)
	}
}
