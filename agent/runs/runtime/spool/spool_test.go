package spool

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

func TestMain(m *testing.M) { needs.NoLeaks(m) }

type sink struct{ records []runtime.Record }

func (s *sink) Write(batch ...runtime.Record) error {
	s.records = append(s.records, batch...)
	return nil
}

// Output that a disk did not take is told, also where there was no room to say so in the log.
func TestEndIsTold(t *testing.T) {
	t.Parallel()
	for want, exit := range map[string]stepinit.Exit{
		"":                        {Lost: 100},
		"about 10 bytes":          {Lost: 100, Untold: 10},
		"the last 7 bytes of the": {Log: 7},
	} {
		dir := t.TempDir()
		if err := os.WriteFile(stepinit.LogPath(dir), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := stepinit.WriteExit(dir, exit); err != nil {
			t.Fatal(err)
		}
		log, f, err := stepinit.OpenLog(dir, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		var got sink
		over := func(context.Context, time.Duration) (bool, error) { return true, nil }
		if torn, err := Follow(t.Context(), dir, log, &got, over); torn || err != nil {
			t.Errorf("torn %t, %v", torn, err)
		}
		switch {
		case want == "" && len(got.records) == 0:
		case want == "" || len(got.records) != 1 || !got.records[0].Gap || !strings.Contains(string(got.records[0].Data), want):
			t.Errorf("for %+v the log says %+v, want %q", exit, got.records, want)
		}
	}
}
