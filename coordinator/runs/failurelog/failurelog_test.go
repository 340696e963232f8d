package failurelog

import (
	"bytes"
	"context"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

var failed = &ci.Attempt{State: ci.AttemptFailed}

func TestReadIsBounded(t *testing.T) {
	for name, c := range map[string]struct {
		total, failure int64
		width          int
	}{
		"empty":                {},
		"one line":             {total: 1, failure: 1},
		"the first line":       {total: 3000, failure: 1, width: 10},
		"1 GiB of short lines": {total: 1 << 26, failure: 1<<26 - 40_000, width: 16},
		"1 GiB of long lines":  {total: 1 << 14, failure: 1<<14 - 70, width: 64 << 10},
	} {
		filler, read := bytes.Repeat([]byte("x"), c.width), 0
		source := func(_ context.Context, _ *ci.Run, _ string, _ *ci.Attempt, from int64, limit int) (page []logpath.Record, next int64, err error) {
			if from < 0 {
				from = max(0, c.total+from)
			}
			for next = from; next < c.total && len(page) < limit && len(page)*c.width < 1<<20; next++ {
				r := logpath.Record{Stream: logpath.Stdout, Data: filler}
				if next+1 == c.failure {
					r.Data = []byte("not ok 1")
				}
				page = append(page, r)
			}
			read += len(page)
			return page, next, nil
		}
		e, unsearched, err := Read(t.Context(), source, nil, "", failed)
		if err != nil || e.Line != c.failure || (unsearched > 0) != (c.total > 3000) {
			t.Errorf("%s: line %d, %d unsearched, error %v", name, e.Line, unsearched, err)
		}
		if read > maxRecords || read*c.width > maxBytes+2<<20 {
			t.Errorf("%s: read %d records", name, read)
		}
	}
}

func TestServiceLogsAreLeftOut(t *testing.T) {
	records := []logpath.Record{{Stream: logpath.Stdout, Data: []byte("odd")}}
	for _, text := range []string{logpath.ServiceGroupStart("db", "1 line"), logpath.ServiceLine("db", "FATAL: x"), logpath.ServiceGroupEnd} {
		records = append(records, logpath.Record{Stream: logpath.System, Data: []byte(text)})
	}
	e := Pick(records, 10, failed)
	if e.Text() != "odd" || e.Line != 11 {
		t.Errorf("got %+v", e)
	}
}
