package coordinator

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/klauspost/compress/zstd"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// fakeAgent is a minimal agent for testing a complete coordinator. It speaks the agent protocol over mutual
// TLS and runs scripts with sh.
type fakeAgent struct {
	t      *testing.T
	tls    *pki.Source
	addr   func() string
	bucket *objectstore.S3
	tasks  *lifecycle.Tasks
	dir    string
	// clockOffset is added to the time in heartbeats. If it is nil, they have none, like an older agent's.
	clockOffset atomic.Pointer[time.Duration]

	mu          sync.Mutex
	incarnation uint64
	jobs        map[ci.AttemptID]*job
}

type job struct {
	wire.Assignment
	cancel  context.CancelFunc
	want    ci.Want
	state   ci.AttemptState
	began   time.Time
	records []logpath.Record
	done    bool
	more    chan struct{} // closed at the next record
}

func (f *fakeAgent) client() (slipwayv1connect.AgentServiceClient, func()) {
	tr := &http.Transport{TLSClientConfig: f.tls.ClientConfig(pki.RoleCoordinator, "", pki.ProtoHTTP), ForceAttemptHTTP2: true}
	return slipwayv1connect.NewAgentServiceClient(&http.Client{Transport: tr}, "https://"+f.addr(),
		connect.WithInterceptors(wire.ClientErrors())), tr.CloseIdleConnections
}

// run connects and reconnects until ctx ends.
func (f *fakeAgent) run(ctx context.Context) {
	for ctx.Err() == nil {
		client, end := f.client()
		if err := f.session(ctx, client); err != nil && ctx.Err() == nil {
			f.t.Logf("agent: %v", err)
		}
		end()
		select {
		case <-ctx.Done():
		case <-time.After(50 * time.Millisecond):
		}
	}
}

func (f *fakeAgent) session(ctx context.Context, client slipwayv1connect.AgentServiceClient) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	res, err := client.Register(ctx, wire.RegisterRequest(f.tls.Identity().Cluster, &ci.Agent{
		Name: "builder", BootID: "b1", Slots: 8, Queues: []string{"default"}, Executors: []string{ci.ExecutorProcess},
		Capacity: ci.Resources{MilliCPU: 64_000, Memory: 64 << 30, Disk: 1 << 40, Pids: 10_000}, Capabilities: ci.BaselineCapabilities(),
	}))
	if err != nil {
		return err
	}
	f.mu.Lock()
	f.incarnation = res.GetIncarnation()
	f.mu.Unlock()
	beats := lifecycle.NewTasks(ctx)
	defer func() { _ = beats.Stop() }()
	beats.Go("beats", func(ctx context.Context) { f.beat(ctx, client) })
	stream, err := client.Assignments(ctx, &pb.AssignmentsRequest{Incarnation: res.GetIncarnation()})
	if err != nil {
		return err
	}
	defer func() { _ = stream.Close() }()
	for stream.Receive() {
		for _, m := range stream.Msg().GetAssignments() {
			a, err := wire.AssignmentFrom(m)
			if err != nil {
				return err
			}
			f.take(a)
		}
		for _, o := range stream.Msg().GetTails() {
			beats.Go("tail", func(ctx context.Context) { f.tail(ctx, client, o) })
		}
		for _, o := range stream.Msg().GetOrders() {
			_, _ = client.Answer(ctx, order(o)) // the requester may be gone
		}
	}
	return stream.Err()
}

func (f *fakeAgent) beat(ctx context.Context, client slipwayv1connect.AgentServiceClient) {
	for ctx.Err() == nil {
		f.mu.Lock()
		req := &pb.HeartbeatRequest{Incarnation: f.incarnation}
		for _, j := range f.jobs {
			if j.state >= ci.AttemptPreparing && !j.done {
				req.Attempts = append(req.Attempts, wire.ProgressMessage(&wire.Progress{Attempt: j.Attempt, Fence: j.Fence, State: j.state, StartedAt: j.began}))
			}
		}
		f.mu.Unlock()
		offset := f.clockOffset.Load()
		if offset != nil {
			req.SentAt = timestamppb.New(time.Now().Add(*offset))
		}
		if _, err := client.Heartbeat(ctx, req); err != nil && ctx.Err() == nil {
			f.t.Logf("agent: heartbeat: %v", err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(100 * time.Millisecond):
		}
	}
}

func (f *fakeAgent) take(a *wire.Assignment) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if j := f.jobs[a.Attempt]; j != nil {
		if j.want = a.Want; a.Want != ci.WantRun {
			j.cancel()
		}
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	j := &job{Assignment: *a, cancel: cancel, more: make(chan struct{})}
	f.jobs[a.Attempt] = j
	f.tasks.Go("job", func(stop context.Context) {
		defer context.AfterFunc(stop, cancel)()
		f.work(ctx, stop, j)
	})
}

// retryCall repeats a call until it gets a response.
func retryCall[T any](stop context.Context, f *fakeAgent, call func(slipwayv1connect.AgentServiceClient, uint64) (T, error)) (out T) {
	for stop.Err() == nil {
		client, end := f.client()
		f.mu.Lock()
		n := f.incarnation
		f.mu.Unlock()
		got, err := call(client, n)
		end()
		if err == nil {
			return got
		}
		select {
		case <-stop.Done():
		case <-time.After(50 * time.Millisecond):
		}
	}
	return out
}

func (f *fakeAgent) work(ctx, stop context.Context, j *job) {
	res := retryCall(stop, f, func(c slipwayv1connect.AgentServiceClient, n uint64) (*pb.AcceptResponse, error) {
		return c.Accept(stop, &pb.AcceptRequest{Incarnation: n, Attempt: string(j.Attempt), Fence: j.Fence})
	})
	if !res.GetRun() {
		return
	}
	f.mu.Lock()
	j.state, j.began = ci.AttemptRunning, time.Now()
	f.mu.Unlock()
	dir := filepath.Join(f.dir, string(j.Attempt))
	r := wire.Report{Attempt: j.Attempt, Fence: j.Fence, Phase: wire.PhaseExited, Exited: true, StartedAt: j.began}
	r.ExitCode = f.script(ctx, j, dir)
	r.FinishedAt = time.Now()
	f.mu.Lock()
	want := j.want
	f.mu.Unlock()
	switch {
	case want != ci.WantRun:
		r.Outcome, r.Reason = ci.AttemptCanceled, j.WantReason
	case r.ExitCode != 0:
		r.Outcome, r.Reason = ci.AttemptFailed, ci.ReasonExitCode
	default:
		r.Outcome = ci.AttemptSucceeded
	}
	f.report(stop, r)
	r.Log, r.Artifacts = f.upload(stop, j, dir)
	r.Phase = wire.PhaseFinal
	f.report(stop, r)
	f.mu.Lock()
	j.done = true
	f.mu.Unlock()
}

func (f *fakeAgent) report(stop context.Context, r wire.Report) {
	retryCall(stop, f, func(c slipwayv1connect.AgentServiceClient, n uint64) (*pb.ReportResponse, error) {
		return c.Report(stop, wire.ReportMessage(n, &r))
	})
}

// script runs the step and returns its exit code.
func (f *fakeAgent) script(ctx context.Context, j *job, dir string) int {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		f.t.Error(err)
	}
	cmd := exec.CommandContext(ctx, "sh", "-e", "-c", j.Step.Run)
	cmd.Dir, cmd.Env, cmd.WaitDelay = dir, os.Environ(), time.Second
	for k, v := range j.Step.Env {
		cmd.Env = append(cmd.Env, k+"="+v)
	}
	for k, v := range j.Params {
		cmd.Env = append(cmd.Env, ci.ParamEnv(k)+"="+v)
	}
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		if ctx.Err() == nil { // otherwise it was canceled before it started
			f.t.Error(err)
		}
		return 127
	}
	for lines := bufio.NewScanner(out); lines.Scan(); {
		f.mu.Lock()
		j.records = append(j.records, logpath.Record{Time: time.Now(), Stream: logpath.Stdout, Data: bytes.Clone(lines.Bytes())})
		close(j.more)
		j.more = make(chan struct{})
		f.mu.Unlock()
	}
	_ = cmd.Wait() // the exit code reports the failure
	return cmd.ProcessState.ExitCode()
}

// upload writes the log, the artifacts and the status to the bucket.
func (f *fakeAgent) upload(ctx context.Context, j *job, dir string) (ci.LogManifest, []ci.Artifact) {
	path, err := logpath.Parse(j.LogPath)
	if err != nil {
		f.t.Error(err)
	}
	var text []byte
	var sum logpath.Sum
	for _, r := range j.records {
		text = new(logpath.Writer).Append(text, r)
		sum.Add(r)
	}
	enc, err := zstd.NewWriter(nil)
	if err != nil {
		f.t.Error(err)
	}
	f.put(ctx, path.Chunk(1), enc.EncodeAll(text, nil))
	var artifacts []ci.Artifact
	for _, spec := range j.Step.Artifacts {
		for _, name := range spec.Paths {
			data, err := os.ReadFile(filepath.Join(dir, name))
			if err != nil {
				continue
			}
			hash := sha256.Sum256(data)
			f.put(ctx, path.Artifact(name), data)
			artifacts = append(artifacts, ci.Artifact{Path: name, Size: int64(len(data)), SHA256: hex.EncodeToString(hash[:])})
		}
	}
	f.putJSON(ctx, path.Status(), logpath.Status{Attempt: j.Attempt, Fence: j.Fence, State: "succeeded"})
	return sum.Manifest(1, false), artifacts
}

func (f *fakeAgent) putJSON(ctx context.Context, key string, v any) {
	data, err := json.Marshal(v)
	if err != nil {
		f.t.Error(err)
	}
	f.put(ctx, key, data)
}

func (f *fakeAgent) put(ctx context.Context, key string, data []byte) {
	if _, err := f.bucket.Put(ctx, key, bytes.NewReader(data), int64(len(data)), objectstore.PutOptions{}); err != nil && ctx.Err() == nil {
		f.t.Errorf("put %s: %v", key, err)
	}
}

// tail answers one request for live records.
func (f *fakeAgent) tail(ctx context.Context, client slipwayv1connect.AgentServiceClient, o *pb.TailOrder) {
	answer := &pb.TailRequest{Id: o.GetId(), Attempt: o.GetAttempt(), Next: o.GetFrom()}
	late := time.After(time.Duration(o.GetWaitSeconds() * float64(time.Second)))
	for timedOut := false; ; {
		f.mu.Lock()
		j := f.jobs[ci.AttemptID(o.GetAttempt())]
		if j == nil {
			f.mu.Unlock()
			answer.Problem = "no such attempt"
			break
		}
		for _, r := range j.records[min(o.GetFrom(), int64(len(j.records))):] {
			answer.Records = append(answer.Records, &pb.LogRecord{At: timestamppb.New(r.Time), Stream: r.Stream.String(), Data: r.Data})
			answer.Next++
		}
		answer.End = j.done
		more := j.more
		f.mu.Unlock()
		if len(answer.GetRecords()) > 0 || answer.GetEnd() || timedOut || ctx.Err() != nil {
			break
		}
		select {
		case <-more:
		case <-late:
			timedOut = true
		case <-time.After(100 * time.Millisecond): // poll, because setting done sends no signal
		case <-ctx.Done():
		}
	}
	_, _ = client.Tail(ctx, answer) // the reader may be gone
}

// order responds to an order as the agent of `slipway dev` would.
func order(o *pb.AgentOrder) *pb.AnswerRequest {
	answer := &pb.AnswerRequest{Id: o.GetId(), Disk: &pb.DiskReport{Kinds: []*pb.DiskKind{{Kind: "cache"}}}}
	switch o.GetKind() {
	case "stop":
		answer.Problem, answer.ProblemKind = "press Ctrl-C there", "conflict"
	case orders.Usage.Name():
		answer.Console = []byte(`{"CPUs":64}`)
	case orders.ListCaches.Name():
		answer.Console = []byte(`{}`)
	}
	return answer
}
