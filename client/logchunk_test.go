package client

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/slipway-ci/slipway/shared/runs/logpath"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestChunkRecords(t *testing.T) {
	t.Parallel()
	var text []byte
	var writer logpath.Writer
	for i, data := range []string{"skipped", "plain", "\x1b[1m\"quoted\"", "\xff"} {
		text = writer.Append(text, logpath.Record{Time: time.Unix(int64(i), 7), Stream: logpath.Stderr, Data: []byte(data), Partial: i == 2})
	}
	encoder, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}
	chunk := &pb.LogChunk{Data: encoder.EncodeAll(text, nil), Skip: 1, Records: 3}
	describe := func(r *LogRecord) string {
		return fmt.Sprintf("%d %s %s %t", r.GetAt().AsTime().UnixNano(), r.GetStream(), r.GetData(), r.GetPartial())
	}
	want := []string{"1000000007 stderr plain false", "2000000007 stderr \x1b[1m\"quoted\" true", "3000000007 stderr \xff false"}
	for name, reuse := range map[string]bool{"kept records": false, "a reused record": true} {
		reader := chunkReader{reuse: reuse}
		var got []string
		var kept []*LogRecord
		err := reader.each(chunk, func(r *LogRecord) error {
			got, kept = append(got, describe(r)), append(kept, r)
			return nil
		})
		reader.close()
		if err != nil || !slices.Equal(got, want) {
			t.Fatalf("%s: got %q and %v, want %q", name, got, err, want)
		}
		clear(reader.text)
		if !reuse && describe(kept[0]) != want[0] {
			t.Errorf("a kept record has changed to %q", describe(kept[0]))
		}
	}
}
