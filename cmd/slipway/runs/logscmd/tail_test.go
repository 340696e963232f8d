package logscmd

import (
	"strings"
	"testing"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestTailCountsLinesAndNotTheirParts(t *testing.T) {
	t.Parallel()
	var log []*pb.LogRecord
	for part := range strings.SplitSeq("one\n,two\n,tests ,.,.,.,.,.,\n,do,ne", ",") {
		data, ended := strings.CutSuffix(part, "\n")
		log = append(log, &pb.LogRecord{Stream: "stdout", Data: []byte(data), Partial: !ended})
	}
	for lines, want := range map[int]string{1: "done", 2: "tests .....done", 3: "twotests .....done", 9: "onetwotests .....done"} {
		records, err := tailLines(lines, func(n int) ([]*pb.LogRecord, error) { return log[max(len(log)-n, 0):], nil })
		got := ""
		for _, r := range records {
			got += string(r.GetData())
		}
		if err != nil || got != want {
			t.Errorf("%d lines: got %q, %v", lines, got, err)
		}
	}
}
