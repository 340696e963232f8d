package api

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// runWithChunks finishes a step whose log has three chunks of 100 records.
func (b *fixture) runWithChunks() (run string, path logpath.Path, records []logpath.Record) {
	b.t.Helper()
	run = b.submit().GetId()
	at := b.attempt(run, "build")
	path = b.api.path(b.store.View().Run(ci.RunID(run)), "build", at)
	enc, err := zstd.NewWriter(nil)
	if err != nil {
		b.t.Fatal(err)
	}
	var sum logpath.Sum
	index := logpath.Index{Complete: true}
	for n := 1; n <= 3; n++ {
		index.Chunks = append(index.Chunks, logpath.Chunk{N: n, Line: sum.Lines, Lines: 100})
		var text []byte
		for range 100 {
			i := len(records)
			data := fmt.Sprint(i, []string{"", "\t\"é", "\xff", strings.Repeat("x", 1000)}[i%4])
			r := logpath.Record{Time: time.Unix(int64(i), 7), Stream: logpath.Stream("oey"[i%3]), Data: []byte(data), Partial: i%5 == 0}
			records, text = append(records, r), new(logpath.Writer).Append(text, r)
			sum.Add(r)
		}
		b.put(path.Chunk(n), enc.EncodeAll(text, nil))
	}
	index.Lines, index.SHA256 = sum.Lines, sum.SHA256()
	data, err := json.Marshal(index)
	if err != nil {
		b.t.Fatal(err)
	}
	b.put(path.Index(), data)
	b.do(&state.ReportAttempt{
		Run: ci.RunID(run), Step: "build", Attempt: at.ID, Fence: at.Fence, Agent: "a1", Phase: state.PhaseFinal,
		Outcome: ci.AttemptSucceeded, Exited: true, Log: sum.Manifest(3, false),
	})
	b.do(&state.EndStep{Run: ci.RunID(run), Step: "build", Generation: 1, State: ci.StepPassed, Result: at.ID})
	return run, path, records
}

func TestClientReadsChunks(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	run, path, records := b.runWithChunks()
	c := b.goClient()
	read := func(log client.Log) (got []*pb.LogRecord, pages int, err error) {
		log.Run, log.Step = run, "build"
		log.Page = func(string) error { pages++; return nil }
		err = c.Logs(t.Context(), log, func(r *pb.LogRecord) error { got = append(got, r); return nil })
		return got, pages, err
	}
	for name, c := range map[string]struct {
		log         client.Log
		from, pages int
	}{
		"all":                     {pages: 3},
		"followed":                {log: client.Log{Follow: true, Retried: func(int32) error { return nil }}, pages: 3},
		"a cursor inside a chunk": {log: client.Log{Cursor: "150"}, from: 150, pages: 2},
		"a tail":                  {log: client.Log{Tail: 1}, from: 299, pages: 1},
		"a cursor at the end":     {log: client.Log{Cursor: "300"}, from: 300, pages: 1},
	} {
		got, pages, err := read(c.log)
		same := slices.EqualFunc(got, logRecords(records[c.from:]), func(x, y *pb.LogRecord) bool { return x.String() == y.String() })
		if err != nil || !same || pages != c.pages {
			t.Errorf("%s: %d records in %d pages, equal: %t (%v)", name, len(got), pages, same, err)
		}
	}

	b.put(path.Index(), []byte("an index is read only once"))
	b.put(path.Chunk(2), nil)
	got, _, err := read(client.Log{})
	if len(got) != 100 || err == nil {
		t.Errorf("with a damaged second chunk, it read %d records (%v)", len(got), err)
	}
}
