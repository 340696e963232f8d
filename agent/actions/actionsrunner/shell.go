package actionsrunner

import (
	"cmp"
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/slipway-ci/slipway/agent/actions/jobdocker"
	"github.com/slipway-ci/slipway/agent/runs/stepshell"
)

var errDebugEnded = errors.New("the debug run has ended")

// jobShells gives `slipway step shell` the place of the job's latest step. It is safe for concurrent use.
type jobShells struct {
	stepshell.Config
	place atomic.Pointer[shellPlace]
}

type shellPlace struct {
	executor executor
	env      map[string]string
	dir      string
}

// notePlace records where the step's next process runs.
func (x *execution) notePlace(dir string) {
	j := x.job
	j.shells.place.Store(&shellPlace{executor: j.executor, env: x.processVariables(nil), dir: dir})
}

// serveShells accepts shells until ctx ends. They wait for ready, which follows the start of the job's containers.
func (j *job) serveShells(ctx context.Context) (ready func(), _ error) {
	shells := j.shells
	if shells.Dir == "" {
		return func() {}, nil
	}
	prepared := make(chan struct{})
	await := func(ctx context.Context) error {
		select {
		case <-prepared:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	server := &stepshell.Server{Config: shells.Config}
	server.Run = func(ctx context.Context, c stepshell.Command) (int, error) {
		err := await(ctx)
		if err != nil {
			return 0, err
		}
		place := shells.place.Load()
		return place.executor.shell(ctx, place, c)
	}
	server.RunStep = func(ctx context.Context, out io.Writer) error {
		err := await(ctx)
		if err != nil {
			return err
		}
		return j.runUntilFailure(ctx, out)
	}
	return func() {
		j.newExecution(&frame{}, new(step), stageMain).notePlace(j.workspace)
		close(prepared)
	}, server.Start(ctx)
}

// runUntilFailure executes the steps of a debug run. Later steps and post steps would remove what the user wants to see.
func (j *job) runUntilFailure(ctx context.Context, out io.Writer) error {
	if j.root.failure != nil { // of the set-up
		return j.root.failure
	}
	defer j.log.copyTo(out)()
	// Background steps continue beside the shell.
	stop, cancel := context.WithCancel(j.stop)
	defer context.AfterFunc(ctx, cancel)()
	j.stop = stop
	ctx = context.WithoutCancel(ctx)
	j.runStage(ctx, &j.root, stagePre)
	j.runStage(ctx, &j.root, stageMain)
	return j.root.failure
}

// copyTo also writes the log to a shell, until stop is called.
func (l *jobLog) copyTo(shell io.Writer) (stop func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	own := l.out
	l.out = io.MultiWriter(own, plainLog{shell})
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.out = own
	}
}

// plainLog replaces the markers of a log's groups. Each write is one line.
type plainLog struct{ out io.Writer }

func (p plainLog) Write(data []byte) (int, error) {
	line := strings.TrimPrefix(string(data), "::group::")
	if strings.HasPrefix(line, "::endstep::") || strings.HasPrefix(line, "::endgroup::") {
		return len(data), nil
	}
	if title, ok := strings.CutPrefix(line, "::step::"); ok {
		line = "--- " + title
	}
	_, err := io.WriteString(p.out, line)
	return len(data), err
}

func (l *local) shell(ctx context.Context, place *shellPlace, c stepshell.Command) (int, error) {
	env := exemptEndpoint(merged(l.env, place.env))
	find := func(name string, _ stepshell.Local) string {
		return cmp.Or(lookPath(name, env["PATH"], place.dir), l.find(name))
	}
	return stepshell.Local{Env: environ(env), Dir: place.dir, Find: find, Spawn: stepshell.SpawnChild}.Run(ctx, c)
}

func (c *jobContainer) shell(ctx context.Context, place *shellPlace, shell stepshell.Command) (int, error) {
	command, mark := c.command(process{argv: shell.Argv, env: place.env, dir: place.dir})
	command.Env = shell.Environ(command.Env)
	command.Input = shell.In
	if len(command.Cmd) == 0 {
		command.Cmd = []string{"sh", "-c", "command -v bash >/dev/null && exec bash; exec sh"}
	}
	var resizing sync.WaitGroup
	defer resizing.Wait()
	running, exited := context.WithCancel(ctx)
	defer exited()
	if size := shell.Terminal; size != nil {
		command.Terminal = func(resize jobdocker.Resize) {
			resize(size.Rows, size.Columns)
			resizing.Go(func() { shell.FollowResizes(running, func(s stepshell.Size) { resize(s.Rows, s.Columns) }) })
		}
	}
	code, err := c.engine.Exec(running, c.id, command, shell.Out, shell.Err)
	if ctx.Err() != nil {
		c.signal(context.WithoutCancel(ctx), mark, syscall.SIGHUP)
	}
	return code, err
}
