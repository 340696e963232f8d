package logscmd

import (
	"context"
	"fmt"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

const livePoll = 500 * time.Millisecond

// liveService is the progress through the log of a service whose attempt runs.
type liveService struct {
	attempt int32
	lines   int // read so far, including skipped ones
	// stored says that the rest must come from the attempt's own log.
	stored bool
}

// readLiveService emits a service's lines from its agent, with --follow until the attempt ends.
func readLiveService(ctx context.Context, env *cli.Env, ref runview.Ref, o options, emit func(*pb.LogRecord) error) (liveService, error) {
	logs, err := cli.Service(env, slipwayv1connect.NewStepLogServiceClient)
	if err != nil {
		return liveService{}, err
	}
	req := &pb.ReadStepServiceLogRequest{Run: ref.Run, Step: ref.Step, Attempt: ref.Attempt, Service: o.service}
	for first := true; ; first = false {
		res, err := logs.ReadStepServiceLog(ctx, req)
		switch kind := ci.KindOf(err); {
		case res.GetDone():
			return liveService{attempt: req.GetAttempt(), lines: int(req.GetFrom()), stored: true}, nil
		case err == nil:
			if err := emitPage(res, first, o, emit); err != nil || !o.log.Follow {
				return liveService{}, err
			}
			req.Attempt, req.From = res.GetAttempt(), res.GetNext()
		case kind != ci.Unavailable || !o.log.Follow:
			return liveService{}, err
		}
		if !retry.Pause(ctx, livePoll) {
			return liveService{}, ctx.Err()
		}
	}
}

func emitPage(res *pb.ReadStepServiceLogResponse, first bool, o options, emit func(*pb.LogRecord) error) error {
	var records []*pb.LogRecord
	for _, line := range res.GetLines() {
		records = append(records, &pb.LogRecord{Stream: logpath.Stdout.String(), Data: []byte(line)})
	}
	if first && o.log.Tail > 0 {
		records = records[max(0, len(records)-int(o.log.Tail)):]
	} else if res.GetSkipped() > 0 {
		records = append([]*pb.LogRecord{skippedRecord(int(res.GetSkipped()))}, records...)
	}
	return emitAll(records, o, emit)
}

func skippedRecord(lines int) *pb.LogRecord {
	return &pb.LogRecord{Stream: logpath.System.String(), Data: fmt.Appendf(nil, "%d lines are no longer available", lines)}
}
