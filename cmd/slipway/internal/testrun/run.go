package main

import (
	"bytes"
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
	suite      suite
	logDir     string
	env        []string
	args       []string // for every test binary
	allowSkips bool
	test2json  string
	stream     io.Writer // receives the tests' output while they run
	report     *report
}

// runAll runs the jobs on a number of workers, and then repeats the failed ones that qualify, one at a time.
func (r *runner) runAll(ctx context.Context, jobs []*job, workers int) ([]*result, error) {
	results, err := r.runParallel(ctx, jobs, workers, ".log")
	if err != nil {
		return nil, err
	}
	for _, first := range toRepeat(results) {
		r.report.printf("repeating %s alone\n", first.job.name)
		again, err := r.runParallel(ctx, []*job{first.job}, 1, ".repeat.log")
		if err != nil {
			return nil, err
		}
		first.repetition = again[0]
	}
	return results, nil
}

func (r *runner) runParallel(ctx context.Context, jobs []*job, workers int, logSuffix string) ([]*result, error) {
	results := make([]*result, len(jobs))
	queue := make(chan int, len(jobs))
	for i := range jobs {
		queue <- i
	}
	close(queue)

	group, ctx := errgroup.WithContext(ctx)
	for range min(workers, len(jobs)) {
		group.Go(func() error {
			var enter []string
			if r.suite.isolated {
				h, err := startHost(r.root)
				if err != nil {
					return err
				}
				defer h.stop()
				enter = h.enter
			}
			for i := range queue {
				result, err := r.run(ctx, jobs[i], enter, filepath.Join(r.logDir, jobs[i].name+logSuffix))
				if err != nil {
					return fmt.Errorf("cannot run %s: %w", jobs[i].name, err)
				}
				results[i] = result
				r.report.finished(result)
			}
			return nil
		})
	}
	return results, group.Wait()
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
	if r.suite.timeout > 0 {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, r.suite.timeout+time.Minute)
		defer cancel()
	}
	dir := filepath.Join(r.root, j.dir)
	line := slices.Concat(enter, []string{
		"env", "--chdir", dir, "PWD=" + dir, j.binary,
		"-test.v=test2json", "-test.paniconexit0", "-test.timeout=" + r.suite.timeout.String(), "-test.run=" + j.pattern(),
	}, r.args)
	var output bytes.Buffer
	cmd := exec.CommandContext(limited, line[0], line[1:]...)
	cmd.Env = r.env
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
	res.events, err = r.parse(ctx, &output)
	if err != nil {
		return nil, err
	}
	res.problems = judge(res, r.allowSkips)
	return res, nil
}

func (r *runner) parse(ctx context.Context, output io.Reader) ([]event, error) {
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
