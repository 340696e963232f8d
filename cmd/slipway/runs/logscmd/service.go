package logscmd

import (
	"context"
	"strings"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// maxBufferedTail is the largest --tail that does not count the lines of services.
const maxBufferedTail = 10_000

// readLog passes the records that the options select to emit, which must not keep them.
func readLog(ctx context.Context, env *cli.Env, cl *slipway.Client, ref runview.Ref, o options, emit func(*pb.LogRecord) error) error {
	var records []*pb.LogRecord
	var err error
	switch {
	case o.service != "":
		var live liveService
		if live, err = readLiveService(ctx, env, ref, o, emit); err != nil || !live.stored {
			return err
		}
		ref.Attempt = live.attempt
		records, err = serviceLog(ctx, cl, ref, o, live.lines)
	case o.log.Tail > 0 && o.log.Tail <= maxBufferedTail && !o.log.Follow:
		records, err = tailLines(int(o.log.Tail), func(n int) (tail []*pb.LogRecord, err error) {
			err = runview.ReadLog(ctx, cl, ref, runview.LogOptions{Tail: int32(n)}, func(r *pb.LogRecord) error { //nolint:gosec // n is small
				tail = append(tail, r)
				return nil
			})
			return tail, err
		})
	default:
		o.log.ReuseRecord = true
		return runview.ReadLog(ctx, cl, ref, o.log, emit)
	}
	if err != nil {
		return err
	}
	return emitAll(records, o, emit)
}

func emitAll(records []*pb.LogRecord, o options, emit func(*pb.LogRecord) error) error {
	for _, r := range records {
		if err := emit(r); err != nil {
			return err
		}
	}
	if o.log.Page != nil {
		return o.log.Page()
	}
	return nil
}

// serviceLog returns the stored lines of one service, after those that were seen, as records of standard output.
func serviceLog(ctx context.Context, cl *slipway.Client, ref runview.Ref, o options, seen int) (records []*pb.LogRecord, err error) {
	// The groups are at the end of the log; the margin is for the agent's last messages.
	read := runview.LogOptions{Follow: o.log.Follow, Tail: 2 * logpath.MaxServiceLines}
	var others []string
	found, dropped := false, 0
	err = runview.ReadLog(ctx, cl, ref, read, func(r *pb.LogRecord) error {
		if r.GetStream() != logpath.System.String() {
			return nil
		}
		if id, summary, ok := logpath.CutServiceGroupStart(r.GetData()); ok && id == o.service {
			found, dropped, records = true, logpath.DroppedServiceLines(summary), nil // a restarted agent may have written the group again
		} else if ok {
			others = append(others, id)
		}
		if id, text, ok := logpath.CutServiceLine(r.GetData()); ok && id == o.service {
			r.Stream, r.Data = logpath.Stdout.String(), text
			records = append(records, r)
		}
		return nil
	})
	switch {
	case err == nil && !found && len(others) > 0:
		err = ci.Errorf(ci.NotFound, "step %s has no log of a service %s, only of %s", ref.Step, o.service, strings.Join(others, ", "))
	case err == nil && !found:
		err = ci.Errorf(ci.NotFound, "step %s has stored no service logs", ref.Step)
	case seen > 0 && seen < dropped:
		records = append([]*pb.LogRecord{skippedRecord(dropped - seen)}, records...)
	case seen > 0:
		records = records[min(seen-dropped, len(records)):]
	case o.log.Tail > 0:
		records = records[max(0, len(records)-int(o.log.Tail)):]
	}
	return records, err
}
