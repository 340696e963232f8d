package client

import (
	"context"
	"strconv"
	"time"

	"google.golang.org/protobuf/proto"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// The messages of proto/slipway/v1, by short names.
type (
	// Run is a run with its steps and their attempts.
	Run = pb.Run
	// Step is a step of a run.
	Step = pb.Step
	// Attempt is one try of a step.
	Attempt = pb.Attempt
	// Event is one change in the cluster.
	Event = pb.Event
	// LogRecord is a line of a log, or a part of a long one.
	LogRecord = pb.LogRecord
	// Info describes the cluster and the caller.
	Info = pb.GetInfoResponse
	// SubmitRequest is what to run.
	SubmitRequest = pb.SubmitRunRequest
	// SubmitResponse is the run that was started, and warnings.
	SubmitResponse = pb.SubmitRunResponse
	// RetryRequest selects the steps to retry and their options.
	RetryRequest = pb.RetryRunRequest
)

const (
	// pollSeconds is how long a member may hold a call while nothing happens.
	pollSeconds = 20
	// learnEvery is the interval of member discovery.
	learnEvery = time.Minute
)

// Submit starts a run. Without an IdempotencyKey each call starts another one.
func (c *Client) Submit(ctx context.Context, req *SubmitRequest) (*SubmitResponse, error) {
	return c.runs.SubmitRun(ctx, proto.CloneOf(req))
}

// Get returns a run by its ID, or by a unique prefix or suffix of it.
func (c *Client) Get(ctx context.Context, run string) (*Run, error) {
	res, err := c.runs.GetRun(ctx, &pb.GetRunRequest{Run: run})
	return res.GetRun(), err
}

// Cancel cancels a run; its finally steps still run unless hard. reason may be
// empty.
func (c *Client) Cancel(ctx context.Context, run, reason string, hard bool) (*Run, error) {
	res, err := c.runs.CancelRun(ctx, &pb.CancelRunRequest{Run: run, Reason: reason, Hard: hard})
	return res.GetRun(), err
}

// Retry reopens steps of a run, and returns the run and the IDs of those steps.
func (c *Client) Retry(ctx context.Context, req *RetryRequest) (run *Run, steps []string, err error) {
	res, err := c.runs.RetryRun(ctx, proto.CloneOf(req))
	return res.GetRun(), res.GetSteps(), err
}

// Skip treats a waiting or failed step as passed, without outputs. reason is required.
func (c *Client) Skip(ctx context.Context, run, step, reason string) (*Run, error) {
	res, err := c.runs.SkipStep(ctx, &pb.SkipStepRequest{Run: run, Step: step, Reason: reason})
	return res.GetRun(), err
}

// Info describes the cluster and the caller. It also updates the client's list of members.
func (c *Client) Info(ctx context.Context) (*Info, error) {
	info, err := c.admin.GetInfo(ctx, &pb.GetInfoRequest{})
	if err == nil {
		c.members.learn(info.GetMembers(), c.cfg.OnlyServers)
	}
	return info, err
}

// learn refreshes the list of members, at most once per learnEvery. On failure, the known members stay in use.
func (c *Client) learn(ctx context.Context) {
	if !c.cfg.OnlyServers && c.members.due(learnEvery) {
		_, _ = c.Info(ctx)
	}
}

// Watch calls show with the run as it is now, and then after each change, until the run is final: finished, with its
// logs, artifacts and status in the bucket. It returns the run as last shown. It retries unavailable members until
// ctx ends; see [Patiently].
func (c *Client) Watch(ctx context.Context, run string, show func(*Run) error) (*Run, error) {
	return c.watch(ctx, &pb.WatchRunRequest{Run: run}, show)
}

// Await returns the run once it is final. Unlike Watch, it skips the intermediate states, which are expensive for a
// coordinator to send for a large run.
func (c *Client) Await(ctx context.Context, run string) (*Run, error) {
	return c.watch(ctx, &pb.WatchRunRequest{Run: run, WaitSeconds: pollSeconds, Final: true}, func(*Run) error { return nil })
}

func (c *Client) watch(ctx context.Context, req *pb.WatchRunRequest, show func(*Run) error) (*Run, error) {
	if _, ok := ctx.Value(retryForeverKey{}).(func(error)); !ok {
		ctx = Patiently(ctx, nil)
	}
	c.learn(ctx)
	var last *Run
	var steps knownSteps
	for known := uint64(0); ; {
		res, err := c.runs.WatchRun(ctx, req)
		if err != nil {
			return last, err
		}
		steps.complete(res)
		index, _ := strconv.ParseUint(res.GetIndex(), 10, 64) // 0 if malformed
		if res.GetRun() != nil && (last == nil || index > known) {
			last, known = res.GetRun(), index
			if err := show(last); err != nil {
				return last, err
			}
		}
		if last.GetFinal() {
			return last, nil
		}
		req = &pb.WatchRunRequest{
			Run: last.GetId(), Index: strconv.FormatUint(known, 10), WaitSeconds: pollSeconds, Final: req.GetFinal(), KnownSteps: steps.versions,
		}
		c.learn(ctx)
	}
}
