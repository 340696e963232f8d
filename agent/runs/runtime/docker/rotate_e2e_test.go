//go:build e2e

package docker_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/runtimetest"
)

// limitedSink collects records, and fails once it has reached its limit.
type limitedSink struct {
	n   int
	all []runtime.Record
}

var errEnough = errors.New("enough")

func (u *limitedSink) Write(batch ...runtime.Record) error {
	return runtimetest.Each(u.add).Write(batch...)
}

func (u *limitedSink) add(r runtime.Record) error {
	r.Data = []byte(string(r.Data))
	if u.all = append(u.all, r); len(u.all) == u.n {
		return errEnough
	}
	return nil
}

// Output lost to log rotation is marked by a gap at the right position, and the rest arrives once.
func TestE2ERotatedAway(t *testing.T) {
	t.Parallel()
	cfg := newConfig()
	cfg.Init = "" // the engine keeps the log
	cfg.LogFile = "100k"
	r := open(t, cfg)
	const last = 40_000
	// Pause long enough for logPosition.skipRotated to detect the gap.
	h := start(t, r, runtime.Spec{
		Image: runtimetest.Image, Script: fmt.Sprintf("seq 1 10; sleep 8; seq 11 %d", last),
	})
	early := &limitedSink{n: 10}
	if err := r.Logs(t.Context(), h, "", early); !errors.Is(err, errEnough) {
		t.Fatal(err)
	}
	if _, err := r.Wait(t.Context(), h); err != nil {
		t.Fatal(err)
	}
	late := &limitedSink{}
	if err := r.Logs(t.Context(), h, early.all[9].Cursor, late); err != nil {
		t.Fatal(err)
	}
	if len(late.all) < 2 || !late.all[0].Gap || !strings.Contains(string(late.all[0].Data), "output is missing here") {
		t.Fatalf("%d records come, the first is %+v", len(late.all), late.all[0])
	}
	first := 0
	if _, err := fmt.Sscan(string(late.all[1].Data), &first); err != nil || first <= 11 {
		t.Fatalf("behind the gap comes %q", late.all[1].Data)
	}
	for i, rec := range late.all[1:] {
		if rec.Gap || string(rec.Data) != fmt.Sprint(first+i) {
			t.Fatalf("record %d behind the gap is %+v, want %d", i, rec, first+i)
		}
	}
	if n := first + len(late.all) - 2; n != last {
		t.Errorf("the last line is %d, want %d", n, last)
	}
	// Resuming after the gap returns the rest, without another gap.
	again := &limitedSink{}
	if err := r.Logs(t.Context(), h, late.all[100].Cursor, again); err != nil || len(again.all) != len(late.all)-101 || again.all[0].Gap {
		t.Errorf("%d records behind the hundredth of %d: %v", len(again.all), len(late.all), err)
	}
}

// blockingSink blocks the reader once, as a log over its quota does.
type blockingSink struct {
	limitedSink
	at   int
	wait func()
}

func (h *blockingSink) Write(batch ...runtime.Record) error {
	if err := h.limitedSink.Write(batch...); err != nil {
		return err
	}
	if len(h.all) == h.at {
		h.wait()
	}
	return nil
}

// A reader that was blocked during rotation gets all that the engine still has. A follow request on
// 20.10 would silently skip to the newest file.
//
//test:once
func TestE2EHeldReaderMissesNothingThatIsThere(t *testing.T) {
	t.Parallel()
	cfg := newConfig()
	cfg.Init = ""        // the engine keeps the log
	cfg.LogFile = "100k" // five of them hold about 6,000 lines
	r := open(t, cfg)
	const last = 4000
	dir := t.TempDir()
	if err := os.Chmod(dir, 0o777); err != nil {
		t.Fatal(err)
	}
	h := start(t, r, runtime.Spec{
		Image: runtimetest.Image, Mounts: []runtime.Mount{{Source: dir, Target: "/flag"}},
		Script: fmt.Sprintf("seq 1 10; while ! [ -e /flag/held ]; do sleep 0.1; done; seq 11 %d; sleep 1; touch /flag/printed; while ! [ -e /flag/read ]; do sleep 0.1; done; echo over", last),
	})
	late := &blockingSink{at: 5}
	flag := func(name string) {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Error(err)
		}
	}
	late.wait = func() {
		flag("held")
		eventually(t, "the step has printed it all", func() bool {
			_, err := os.Stat(filepath.Join(dir, "printed"))
			return err == nil
		})
		flag("read")
	}
	if err := r.Logs(t.Context(), h, "", late); err != nil {
		t.Fatal(err)
	}
	for i, rec := range late.all[:min(last, len(late.all))] {
		if rec.Gap || string(rec.Data) != fmt.Sprint(i+1) {
			t.Fatalf("record %d is %q", i+1, rec.Data)
		}
	}
	if len(late.all) != last+1 || string(late.all[last].Data) != "over" {
		t.Errorf("%d records, the last is %q", len(late.all), late.all[len(late.all)-1].Data)
	}
}
