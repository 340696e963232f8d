// Package actionsrunner is the program of a step that executes a GitHub Actions job.
// The step's container is the job's machine. Services, the job's own container and Docker actions
// run on the step's Docker engine. DESIGN.md describes the executor.
package actionsrunner

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/agent/actions/actionsjob"
	"github.com/slipway-ci/slipway/agent/actions/jobdocker"
	"github.com/slipway-ci/slipway/agent/runs/stepshell"
	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/ci"
)

// cleanUpWait bounds the requests to the engine after the last step.
const cleanUpWait = 30 * time.Second

// MaybeMain runs a job and exits if an agent has started the binary for one.
func MaybeMain() {
	if len(os.Args) != 3 || os.Args[1] != actionsjob.Verb {
		return
	}
	// ci.Step.SetActions explains SIGUSR1.
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGUSR1, syscall.SIGTERM, os.Interrupt)
	err := runFile(ctx, os.Args[2])
	stop()
	os.Exit(exitCodeOf(err))
}

// exitCodeOf returns the exit code of the process that has failed a job, or 1 for any other failure.
func exitCodeOf(failure error) int {
	code, exited := errors.AsType[exitError](failure)
	switch {
	case failure == nil:
		return 0
	case exited && code > 0 && code <= math.MaxUint8:
		return int(code)
	}
	return 1
}

func runFile(ctx context.Context, path string) error {
	if _, err := os.Stat(filepath.Join(filepath.Dir(path), actionsjob.CanceledFile)); err == nil {
		return errCanceled
	}
	var input actionsjob.Job
	data, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(data, &input)
	}
	if err != nil {
		fmt.Println("Error: cannot read the job:", err)
		return err
	}
	stopRelay, err := jobendpoint.Relay(input.HostEngine != nil)
	if err != nil {
		fmt.Println("Error: cannot serve the job endpoint:", err)
		return err
	}
	defer stopRelay()
	engine, err := jobdocker.New(input.Socket)
	if err != nil {
		return err
	}
	j := newJob(&input, engine, os.Environ(), os.Stdout)
	return j.report(ctx, j.run(ctx, connect))
}

func newJob(input *actionsjob.Job, engine *jobdocker.Client, variables []string, out io.Writer) *job {
	host := newLocal(variables)
	host.env["HOME"] = input.Home
	host.env["CI"] = "true"
	shells, _ := stepshell.TakeConfig([]string{input.Shells})
	tools := newToolConditions(input.ToolConditions, input.Token)
	log := newJobLog(out)
	log.onMask = tools.addMask
	return &job{
		pulled: new(sync.Map), began: time.Now(),
		Job: input, log: log, tools: tools, local: host, executor: host, engine: engine, shells: &jobShells{Config: shells},
		contexts: object{}, jobContext: object{}, env: map[string]string{}, services: map[string]string{}, images: map[string]bool{},
		stepCount: new(atomic.Int64), executions: new(atomic.Int64), slots: make(chan struct{}, maxBackground),
	}
}

// run executes the job, and writes its outputs and reports also after a failure.
func (j *job) run(ctx context.Context, connect connector) error {
	j.stop = ctx
	defer j.log.end()
	j.log.begin("Set up job", false)
	j.log.hide(slices.AppendSeq([]string{j.Token}, maps.Values(j.Secrets))...)
	j.log.say("Runner image: %s", j.Task.Image)
	if warning := versionWarning(j.Task.Labels, readOSRelease()); warning != "" {
		j.log.say("warning: %s", warning)
	}
	if err := j.setUp(connect); err != nil {
		return j.failSetUp(err)
	}
	stopPorts, err := j.forwardPorts(ctx)
	if err != nil {
		return j.failSetUp(err)
	}
	defer stopPorts()
	err = j.execute(ctx)
	if errors.Is(err, errDebugEnded) {
		return err // a shell may still be running the steps
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanUpWait)
	defer cancel()
	if err != nil {
		j.printServiceLogs(ctx)
	}
	j.log.begin("Complete job", true)
	j.removeActionImages(ctx)
	if err == nil {
		j.reportEnvironmentURL(ctx)
	}
	outputs, invalid := j.outputs(context.WithoutCancel(ctx))
	if err == nil && invalid != nil {
		err = j.failSetUp(invalid)
	}
	return cmp.Or(err, errors.Join(j.writeOutputs(outputs), j.log.writeResults(j.ResultsDir)))
}

func (j *job) writeOutputs(outputs map[string]string) error {
	var text []byte
	delimiter := rand.Text()
	for name, value := range outputs {
		text = fmt.Appendf(text, "%s<<%s\n%s\n%[2]s\n", name, delimiter, j.canonicalImages(value))
	}
	return atomicfile.WriteUnsynced(filepath.Join(j.ReportDir, "outputs"), text, 0o644)
}

// report gives the agent the cause of a failure, which it returns.
func (j *job) report(ctx context.Context, failure error) error {
	if failure == nil || ctx.Err() != nil {
		return cmp.Or(failure, ctx.Err())
	}
	ctx, cancel := context.WithTimeout(ctx, cleanUpWait)
	defer cancel()
	if err := j.engine.Ping(ctx); err != nil {
		return failure // without a report, the agent checks the engine and may retry the step
	}
	message := ci.Cut(j.log.masks().String(failure.Error()), 1<<10)
	data, _ := json.Marshal(map[string]string{"state": "failed", "message": message}) // strings always encode
	return errors.Join(failure, atomicfile.WriteUnsynced(filepath.Join(j.ReportDir, "report.json"), data, 0o644))
}

// reportEnvironmentURL adds environment.url to the log and the summary.
func (j *job) reportEnvironmentURL(ctx context.Context) {
	address, err := j.scope(ctx).Text(j.body.EnvironmentURL)
	if err != nil {
		j.log.say("Warning: environment.url: %v", err)
	} else if address != "" {
		j.log.say("Deployed to %s", address)
		j.log.summarize("Deployed to <" + address + ">")
	}
}
