package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
)

// runner executes compiled jobs.
type runner struct {
	root       string
	logDir     string
	workers    int
	seed       uint64
	env        []string
	args       []string // for every test binary
	allowSkips bool
	test2json  string
	stream     io.Writer // receives the tests' output while they run
	report     *report
	// mayStart reports whether there is time to start another job.
	mayStart func() bool
}

// runAll runs the jobs that may start, and then repeats the failed ones that qualify, one at a time.
func (r *runner) runAll(ctx context.Context, jobs []*job) ([]*result, error) {
	hosts := &hostPool{root: r.root}
	results, err := r.runParallel(ctx, jobs, hosts)
	hosts.stop()
	if err != nil {
		return nil, err
	}
	for _, first := range toRepeat(results) {
		r.report.printf("repeating %s alone\n", first.job.name)
		first.repetition, err = r.runOnHost(ctx, first.job, hosts, ".repeat.log")
		hosts.stop()
		if err != nil {
			return nil, err
		}
	}
	return results, nil
}

// runParallel starts, whenever workers are free, the first waiting job that they suffice for.
func (r *runner) runParallel(ctx context.Context, jobs []*job, hosts *hostPool) ([]*result, error) {
	group, ctx := errgroup.WithContext(ctx)
	finished := make(chan *result, len(jobs))
	waiting := slices.Clone(jobs)
	free := r.workers
	var results []*result
	for {
		i := slices.IndexFunc(waiting, func(j *job) bool { return j.slots(r.workers) <= free })
		if i >= 0 && r.mayStart() {
			j := waiting[i]
			waiting = slices.Delete(waiting, i, i+1)
			free -= j.slots(r.workers)
			group.Go(func() error {
				res, err := r.runOnHost(ctx, j, hosts, ".log")
				if err == nil {
					finished <- res
				}
				return err
			})
			continue
		}
		if free == r.workers {
			return results, group.Wait()
		}
		select {
		case res := <-finished:
			free += res.job.slots(r.workers)
			results = append(results, res)
		case <-ctx.Done():
			return nil, cmp.Or(group.Wait(), context.Cause(ctx))
		}
	}
}

func (r *runner) runOnHost(ctx context.Context, j *job, hosts *hostPool, logSuffix string) (*result, error) {
	var enter []string
	if j.suite.isolated {
		h, err := hosts.take()
		if err != nil {
			return nil, err
		}
		defer hosts.put(h)
		enter = h.enter
	}
	res, err := r.run(ctx, j, enter, filepath.Join(r.logDir, j.name+logSuffix))
	if err != nil {
		return nil, fmt.Errorf("cannot run %s: %w", j.name, err)
	}
	r.report.finished(res)
	return res, nil
}

// commandLine returns the arguments of a job's process.
func (r *runner) commandLine(j *job) []string {
	if j.target != "" {
		// The set-up has built these, and other jobs are using them.
		return []string{"make", "-o", "agent/runs/stepinit/embedded/bin/slipway-init", "-o", "build", "-o", "bin/testrun", "-o", "test-images", j.target}
	}
	dir := filepath.Join(r.root, j.dir)
	// Some tests send SIGHUP, which their processes would ignore under nohup.
	return slices.Concat([]string{
		"env", "--default-signal=HUP", "--chdir", dir, "PWD=" + dir, j.binary,
		"-test.v=test2json", "-test.paniconexit0", "-test.timeout=" + j.suite.timeout.String(), "-test.run=" + j.pattern(),
	}, r.args)
}

func (r *runner) run(ctx context.Context, j *job, enter []string, logPath string) (*result, error) {
	if err := os.MkdirAll(filepath.Dir(logPath), 0o755); err != nil {
		return nil, err
	}
	log, err := os.Create(logPath)
	if err != nil {
		return nil, err
	}
	defer log.Close()

	// The binary's own timeout prints the stacks, but does not cover TestMain.
	limited := ctx
	if j.suite.timeout > 0 {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, j.suite.timeout+time.Minute)
		defer cancel()
	}
	line := slices.Concat(enter, r.commandLine(j))
	var output bytes.Buffer
	cmd := exec.CommandContext(limited, line[0], line[1:]...)
	cmd.Env = slices.Concat(r.env, j.suite.env)
	cmd.Stdout = io.MultiWriter(&output, plainText{log}, plainText{r.stream})
	cmd.Stderr = cmd.Stdout
	// A signal must reach the test's servers too. Linux also shares the CPU fairly between sessions.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) }
	cmd.WaitDelay = 10 * time.Second // a process that the test left behind may hold the pipe

	started := time.Now()
	err = cmd.Run()
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if cmd.ProcessState == nil {
		return nil, err
	}
	res := &result{job: j, log: logPath, exitCode: cmd.ProcessState.ExitCode(), elapsed: time.Since(started)}
	res.events, err = r.parse(ctx, res, &output)
	if err != nil {
		return nil, err
	}
	res.problems = judge(res, r.allowSkips)
	return res, nil
}

func (r *runner) parse(ctx context.Context, res *result, output *bytes.Buffer) ([]event, error) {
	if res.job.target != "" {
		// A make target counts as one test.
		outcome := event{Action: "pass", Test: res.job.target, Output: output.String(), Elapsed: res.elapsed.Seconds()}
		if res.exitCode != 0 {
			outcome.Action = "fail"
		}
		return []event{outcome}, nil
	}
	cmd := exec.CommandContext(ctx, r.test2json, "-t")
	cmd.Stdin = output
	lines, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("test2json: %w", err)
	}
	var events []event
	for line := range bytes.Lines(lines) {
		var e event
		if err := json.Unmarshal(line, &e); err != nil {
			return nil, fmt.Errorf("test2json: %w", err)
		}
		events = append(events, e)
	}
	return events, nil
}

// plainText removes the control character that marks lines for test2json.
type plainText struct{ io.Writer }

func (w plainText) Write(p []byte) (int, error) {
	_, err := w.Writer.Write(bytes.ReplaceAll(p, []byte("\x16"), nil))
	return len(p), err
}
