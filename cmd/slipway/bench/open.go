package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// logsOpen opens a long log of a finished step at random lines, as `slipway logs --from`
// does: until the first page is there.
func logsOpen(ctx context.Context, b *bed) ([]row, error) {
	size, name := b.times(1<<30, 256<<20), "log of 1 GiB, opened at any line"
	if b.quick {
		name = "log of 256 MiB, opened at any line"
	}
	// The last line goes beyond what is asked for, and a log beyond 1 GiB is cut.
	run, err := b.fleet.pass(ctx, b.processes(1, "flood", quoted(size-100)), nil)
	if err != nil {
		return nil, err
	}
	lines := int64(run.GetSteps()[0].GetAttempts()[0].GetLog().GetLines())
	var took times
	for range 20 {
		line := 1 + rand.Int64N(lines)
		began := time.Now()
		page, err := b.fleet.runs.ReadLog(ctx, &pb.ReadLogRequest{Run: run.GetId(), Step: "s0", Cursor: strconv.FormatInt(line-1, 10), Limit: 5000})
		took = append(took, time.Since(began))
		if err != nil {
			return nil, err
		}
		if err := beginsAt(page, line); err != nil {
			return nil, err
		}
	}
	return []row{{Name: name, Unit: "ms", Ours: took.p50(), P95: took.at(0.95), N: len(took)}}, nil
}

// beginsAt checks that a page of load's flood begins at a line; a word of the agent may
// stand before that, and counts.
func beginsAt(page *pb.ReadLogResponse, line int64) error {
	if len(page.GetRecords()) == 0 {
		return fmt.Errorf("there is no line %d", line)
	}
	text := string(page.GetRecords()[0].GetData())
	number, _, _ := strings.Cut(text, " ")
	if n, err := strconv.ParseInt(number, 10, 64); err != nil || n != 1e9+line-1 && n != 1e9+line-2 {
		return fmt.Errorf("line %d is %q", line, text)
	}
	return nil
}
