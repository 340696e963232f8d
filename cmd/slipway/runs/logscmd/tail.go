package logscmd

import (
	"slices"

	"github.com/slipway-ci/slipway/cmd/slipway/runs/runview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// maxTailRecords bounds the search for the start of a line.
const maxTailRecords = 10 * maxBufferedTail

// tailLines returns the records of a log's last lines. read returns its last n records. A line that a step prints in
// parts, such as a row of dots, has several records.
func tailLines(lines int, read func(n int) ([]*pb.LogRecord, error)) ([]*pb.LogRecord, error) {
	for n := lines + 1; ; n *= 4 {
		records, err := logpath.TailWithoutServices(n, read, runview.InServiceGroup)
		if err != nil {
			return nil, err
		}
		ended := 0
		for i, r := range slices.Backward(records) {
			if !r.GetPartial() || i == len(records)-1 {
				ended++
			}
			if ended > lines {
				return records[i+1:], nil
			}
		}
		if len(records) < n || n > maxTailRecords {
			return records, nil
		}
	}
}
