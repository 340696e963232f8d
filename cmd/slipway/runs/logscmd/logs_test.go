package logscmd

import (
	"bytes"
	"context"
	"fmt"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
)

// relay is a run of two steps, the second of which begins when the first is over.
type relay struct {
	slipwayv1connect.UnimplementedRunServiceHandler
	mu    sync.Mutex
	tails map[string]int32 // asked for, by step
	at    int              // how many steps have begun at first
	lacks float64          // lines of the first step's log
}

func (r *relay) run(at int) *pb.Run {
	run := &pb.Run{Id: "1", State: "running", Final: at == 3}
	for i, id := range []string{"a", "b"} {
		s := &pb.Step{Id: id, State: "pending"}
		if i < at {
			s.State = "running"
			s.Attempts = []*pb.Attempt{{Id: id + "1", Number: 1, State: "running", LogPath: "s3://b/" + id}}
		}
		run.Steps = append(run.Steps, s)
	}
	return run
}

func (r *relay) GetRun(context.Context, *pb.GetRunRequest) (*pb.GetRunResponse, error) {
	return &pb.GetRunResponse{Run: r.run(max(1, r.at)), Index: "1"}, nil
}

func (r *relay) WatchRun(_ context.Context, req *pb.WatchRunRequest) (*pb.WatchRunResponse, error) {
	at := len(req.GetIndex()) + 1
	return &pb.WatchRunResponse{Run: r.run(at), Index: strings.Repeat("1", at)}, nil
}

func (r *relay) ReadLog(_ context.Context, req *pb.ReadLogRequest) (*pb.ReadLogResponse, error) {
	if req.GetAttempt() != 1 {
		return nil, ci.Errorf(ci.NotFound, "there is no such attempt")
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tails[req.GetStep()] = req.GetTail()
	record := &pb.LogRecord{At: timestamppb.New(time.Unix(0, 0)), Stream: "stdout", Data: []byte("of " + req.GetStep())}
	res := &pb.ReadLogResponse{Records: []*pb.LogRecord{record}, Attempt: 1, Cursor: "1", End: true}
	if req.GetStep() == "a" {
		res.Missing = r.lacks
	}
	return res, nil
}

// logs is what `slipway logs` prints of the run.
func (r *relay) logs(t *testing.T, flags string) (string, error) {
	t.Helper()
	_, handler := slipwayv1connect.NewRunServiceHandler(r)
	h := httptest.NewServer(handler)
	t.Cleanup(h.Close)
	var out bytes.Buffer
	env := cli.New(strings.NewReader(""), &out, &out)
	cmd := cli.Root(env)
	cmd.AddCommand(Command(env))
	cmd.SetArgs(append([]string{"logs", "01k3", "--url", h.URL}, strings.Fields(flags)...))
	err := cmd.ExecuteContext(t.Context())
	return out.String(), err
}

// The log of a run that is followed goes on to the run's end in every form, and begins
// where --tail says.
func TestFollowLogsOfARun(t *testing.T) {
	t.Parallel()
	for flags, want := range map[string][]string{
		"--timestamps": {"a | 1970-01-01T00:00:00.000000Z of a\n", "b | 1970-01-01T00:00:00.000000Z of b\n"},
		"--raw":        {"of a\nof b\n"},
		"-o jsonl":     {`"b2YgYQ=="`, `"b2YgYg=="`},
	} {
		server := relay{tails: map[string]int32{}}
		out, err := server.logs(t, "-f --tail 7 "+flags)
		if err != nil {
			t.Fatalf("%s: %v", flags, err)
		}
		for _, text := range want {
			if !strings.Contains(out, text) {
				t.Errorf("%s lacks %q:\n%s", flags, text, out)
			}
		}
		if got := fmt.Sprint(server.tails); got != "map[a:7 b:0]" {
			t.Errorf("%s: begins %s lines before the end", flags, got)
		}
	}
}

// A log that lacks lines while the store is away does not hide those of other steps.
func TestLogsOfARunLackLines(t *testing.T) {
	t.Parallel()
	for flags, want := range map[string]string{"": "b | of b\n", "-f": "b | of b\n", "-f --raw": "of a\nof b\n", "-f -o json": `"b2YgYg=="`} {
		server := relay{tails: map[string]int32{}, at: 2, lacks: 7}
		out, err := server.logs(t, flags)
		if !strings.Contains(out, want) {
			t.Errorf("%q lacks %q:\n%s", flags, want, out)
		}
		if err == nil || cli.KindCode(err) != cli.ExitUnavailable || !strings.Contains(err.Error(), "step a: 7 lines") {
			t.Errorf("%q: got %v", flags, err)
		}
	}
}

func TestShownAttempt(t *testing.T) {
	t.Parallel()
	first := &pb.Attempt{Number: 1, Generation: 1, LogPath: "s3://b/1"}
	for name, c := range map[string]struct {
		retry *pb.Attempt
		want  int32
	}{
		"a retry with a log":         {&pb.Attempt{Number: 2, Generation: 1, LogPath: "s3://b/2"}, 2},
		"canceled during backoff":    {&pb.Attempt{Number: 2, Generation: 1}, 1},
		"a manual retry with no log": {&pb.Attempt{Number: 2, Generation: 2}, 2},
	} {
		got := shownAttempt([]*pb.Attempt{first, c.retry}).GetNumber()
		if got != c.want {
			t.Errorf("%s: attempt %d, want %d", name, got, c.want)
		}
	}
}
