package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/cmd/slipway/base/launch"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/wire"
)

// fleet is a `slipway dev` of its own, and a client of it.
type fleet struct {
	URL       string `json:"url"`
	TokenFile string `json:"token_file"`
	DataDir   string `json:"data_dir"`
	Node      string `json:"node"`

	proc  *launch.Process
	env   []string
	token string
	runs  slipwayv1connect.RunServiceClient
	ready time.Duration // from the start of the process to its announcement
}

// startTime bounds how long a fleet may take to be ready.
const startTime = time.Minute

func startFleet(ctx context.Context, b *bed) (*fleet, error) {
	f := &fleet{env: append(os.Environ(),
		"HOME="+b.home, "XDG_STATE_HOME="+filepath.Join(b.home, "state"), "XDG_CONFIG_HOME="+filepath.Join(b.home, "config"), "NO_COLOR=1",
	)}
	// Not tied to ctx: it is ended in order, by stop.
	cmd := exec.Command(b.bin, "dev", "--data", filepath.Join(b.home, "data"), "--listen", "127.0.0.1:0", "-o", "json")
	if b.pprof != "" {
		cmd.Args = append(cmd.Args, "--pprof", b.pprof)
	}
	cmd.Env, cmd.Dir = f.env, b.home
	began := time.Now()
	var err error
	if f.proc, err = startServer(cmd, filepath.Join(b.home, "dev.log"), f); err != nil {
		return nil, err
	}
	f.ready = time.Since(began)
	if err := f.connect(); err != nil {
		return nil, errors.Join(err, f.stop())
	}
	return f, ctx.Err()
}

func (f *fleet) connect() error {
	token, err := os.ReadFile(f.TokenFile)
	if err != nil {
		return err
	}
	f.token = strings.TrimSpace(string(token))
	bearer := connect.UnaryInterceptorFunc(func(next connect.UnaryFunc) connect.UnaryFunc {
		return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
			req.Header().Set("Authorization", "Bearer "+f.token)
			return next(ctx, req)
		}
	})
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 32}}
	f.runs = slipwayv1connect.NewRunServiceClient(client, f.URL, connect.WithInterceptors(wire.ClientErrors(), bearer))
	return nil
}

func (f *fleet) stop() error { return stopServer(f.proc) }

// startServer starts a server and decodes the line that it prints when it is ready.
func startServer(cmd *exec.Cmd, log string, announcement any) (*launch.Process, error) {
	// Ctrl-C in a terminal is for the bench, which then stops its servers.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	p, err := launch.Start(cmd, log)
	if err != nil {
		return nil, err
	}
	if err := p.Ready(startTime, announcement); err != nil {
		p.Kill()
		return nil, err
	}
	return p, nil
}

// stopServer stops a server as Ctrl-C does.
func stopServer(p *launch.Process) error {
	const interrupted = 130
	code, err := p.Stop(os.Interrupt, startTime)
	if err == nil && code != 0 && code != interrupted {
		return fmt.Errorf("process %d exited with code %d", p.PID(), code)
	}
	return err
}

// submit starts a run.
func (f *fleet) submit(ctx context.Context, yaml string) (*pb.Run, error) {
	res, err := f.runs.SubmitRun(ctx, &pb.SubmitRunRequest{WorkflowYaml: yaml, File: "bench.yaml", IdempotencyKey: id.New()})
	if err != nil {
		return nil, fmt.Errorf("cannot submit: %w\n%s", err, yaml)
	}
	return res.GetRun(), nil
}

// pass submits a run and returns it once it is final; see is told of every
// change on the way.
func (f *fleet) pass(ctx context.Context, yaml string, see func(*pb.Run)) (*pb.Run, error) {
	run, err := f.submit(ctx, yaml)
	if err != nil {
		return nil, err
	}
	return f.await(ctx, run, see)
}

func (f *fleet) await(ctx context.Context, run *pb.Run, see func(*pb.Run)) (*pb.Run, error) {
	for index := ""; ; {
		if see != nil {
			see(run)
		}
		if run.GetFinal() {
			break
		}
		res, err := f.runs.WatchRun(ctx, &pb.WatchRunRequest{Run: run.GetId(), Index: index, WaitSeconds: 20, Final: see == nil})
		if err != nil {
			return run, fmt.Errorf("cannot watch run %s: %w", run.GetId(), err)
		}
		index = res.GetIndex()
		if res.GetRun() != nil {
			run = res.GetRun()
		}
	}
	if run.GetState() != "passed" {
		why := run.GetReason() + ": " + run.GetMessage()
		for _, s := range run.GetSteps() {
			if s.GetState() != "passed" {
				why += fmt.Sprintf("; step %s %s (%s: %s)", s.GetId(), s.GetState(), s.GetReason(), s.GetMessage())
			}
		}
		return run, fmt.Errorf("run %s %s: %s", run.GetId(), run.GetState(), why)
	}
	return run, nil
}

// cpu is what the fleet's own process has used by now, without its steps.
func (f *fleet) cpu() (time.Duration, error) {
	p, err := procOf(f.proc.PID())
	return p.cpu, err
}

// treeCPU is the same with all that it has started.
func (f *fleet) treeCPU() (time.Duration, error) { return treeCPU(f.proc.PID()) }
