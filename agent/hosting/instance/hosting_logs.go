package instance

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/pkg/stdcopy"

	"github.com/slipway-ci/slipway/agent/runs/relay"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// keptLines is how much of a removed container's output is saved, unless reading it exceeds saveTimeout.
	keptLines, keptLinesInHaste = 100_000, 1000
	saveTimeout                 = 10 * time.Second
	// What a status message quotes after an exit.
	quotedLines, quotedLineBytes = 8, 220
	// maxRawLine bounds a line before masking. It exceeds service.MaxLogLine by more than
	// the largest secret, so that truncation cannot expose the beginning of one.
	maxRawLine = 512 << 10
	// followInterval is how often a follower checks for new and restarted containers.
	followInterval = 250 * time.Millisecond
)

// errUnmasked refuses the output of a container whose secrets are unknown.
var errUnmasked = errors.New("the agent does not have the instance's secrets, so it cannot mask them")

// lineWriter assembles the engine's timestamped messages of one stream into lines.
type lineWriter struct {
	at   time.Time
	text []byte
	emit func(at time.Time, text string) error
}

// Write takes one message, which is a line or a part of a long line.
func (l *lineWriter) Write(message []byte) (int, error) {
	stamp, text, _ := bytes.Cut(message, []byte(" "))
	l.at, _ = time.Parse(time.RFC3339Nano, string(stamp))
	text, complete := bytes.CutSuffix(text, []byte("\n"))
	l.text = append(l.text, text[:min(len(text), maxRawLine-len(l.text))]...)
	if complete {
		return len(message), l.flush()
	}
	return len(message), nil
}

func (l *lineWriter) flush() error {
	text := strings.TrimSuffix(string(l.text), "\r")
	l.text = l.text[:0]
	return l.emit(l.at, text)
}

// readLog passes the container's masked lines that are later than after.
func (w *worker) readLog(ctx context.Context, opts container.LogsOptions, after time.Time, emit func(service.LogLine) error) error {
	rec := w.snapshot()
	a, masker := &rec.Assignment, w.currentMasker()
	if !rec.Created || isOneOff(a) {
		return errdefs.ErrNotFound
	}
	if a.Credentials && rec.Secrets == nil {
		return errUnmasked
	}
	opts.ShowStdout, opts.ShowStderr, opts.Timestamps = true, true, true
	if after.Unix() > 0 {
		opts.Since = fmt.Sprintf("%d.%09d", after.Unix(), after.Nanosecond())
	}
	body, err := w.m.engine.api.ContainerLogs(ctx, containerName(w.id), opts)
	if err != nil {
		return err
	}
	defer body.Close()
	writer := func(stderr bool) *lineWriter {
		lines := masker.Lines()
		var replay replayFilter
		return &lineWriter{emit: func(at time.Time, text string) error {
			if opts.Follow && replay.repeats(at, time.Now()) {
				return nil
			}
			text = lines.Mask(text) // a secret may begin in a line that is not returned
			if !at.After(after) {
				return nil
			}
			return emit(service.LogLine{
				At: at, Instance: w.id, Release: a.Release, Process: a.Process, Task: a.Task, Stderr: stderr,
				Text: truncate(text, service.MaxLogLine),
			})
		}}
	}
	stdout, stderr := writer(false), writer(true)
	_, err = stdcopy.StdCopy(stdout, stderr, body)
	for _, l := range []*lineWriter{stdout, stderr} {
		if err == nil && len(l.text) > 0 {
			err = l.flush()
		}
	}
	return err
}

// tail returns the container's last lines, in time order.
func (w *worker) tail(ctx context.Context, count, size int, after time.Time) (lines []service.LogLine, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	read := 0
	err = w.readLog(ctx, container.LogsOptions{Tail: strconv.Itoa(count)}, after, func(l service.LogLine) error {
		lines = append(lines, l)
		if read += len(l.Text); read > 2*size {
			lines, read = service.LastLines(lines, count, size), size
		}
		return nil
	})
	return service.LastLines(lines, count, size), err
}

// saveLog keeps the output of a container that is about to be removed.
func (w *worker) saveLog(ctx context.Context) {
	rec := w.snapshot()
	var err error
	for _, lines := range []int{keptLines, keptLinesInHaste} {
		err = within(ctx, saveTimeout, func(ctx context.Context) error {
			return w.m.store.logs().save(&rec.Assignment, func(emit func(service.LogLine) error) error {
				return w.readLog(ctx, container.LogsOptions{Tail: strconv.Itoa(lines)}, time.Time{}, emit)
			})
		})
		if err == nil || errdefs.IsNotFound(err) || errdefs.IsNotImplemented(err) || errors.Is(err, errUnmasked) {
			return
		}
	}
	w.log.Warn("cannot save the output of a stopped instance", "error", err)
}

// describeExit appends the container's last lines to the cause of its exit.
func (w *worker) describeExit(ctx context.Context, cause string) string {
	lines, _ := w.tail(ctx, quotedLines, service.MaxLogBytes, time.Time{})
	if len(lines) == 0 {
		return cause
	}
	var b strings.Builder
	b.WriteString(cause + "; last output:")
	for _, l := range lines {
		b.WriteString("\n" + truncate(l.Text, quotedLineBytes))
	}
	return b.String()
}

// matching returns the workers that a console request selects.
func (m *Manager) matching(req *service.ConsoleRequest, suffix string) (found []*worker) {
	for _, w := range m.all() {
		if w.key == req.Key && w.snapshot().Assignment.Tenant == req.Tenant && strings.HasSuffix(string(w.id), suffix) {
			found = append(found, w)
		}
	}
	return found
}

// follow queues the new lines of all current and future instances until ctx ends.
func (c *console) follow(ctx context.Context, s *relay.Session, req *service.ConsoleRequest, positions map[service.InstanceID]time.Time) {
	var wg sync.WaitGroup
	defer wg.Wait()
	followed := map[*worker]bool{}
	for {
		current := map[*worker]bool{}
		for _, w := range c.m.matching(req, req.Logs.Instance) {
			if current[w] = true; !followed[w] && req.Logs.SelectsProcess(w.snapshot().Assignment.Process) {
				after := positions[w.id]
				if req.Logs.Since.After(after) {
					after = req.Logs.Since
				}
				wg.Go(func() { w.follow(ctx, s, req, after) })
			}
		}
		if followed = current; !retry.Pause(ctx, followInterval) {
			return
		}
	}
}

// follow queues the lines of one instance that match a follower's query.
func (w *worker) follow(ctx context.Context, s *relay.Session, req *service.ConsoleRequest, after time.Time) {
	matches := req.Logs.Matcher()
	w.stream(ctx, after, func(l service.LogLine) error {
		if !matches(&l) {
			return nil
		}
		return s.PushLine(ctx, &l)
	})
}

// LogExporter passes the output of instances to another system.
type LogExporter interface {
	// Run sends lines until ctx ends.
	Run(ctx context.Context) error
	// Open returns the function that takes an instance's masked lines, and the time after which to read them.
	Open(*service.Assignment) (emit func(context.Context, service.LogLine), after time.Time)
}

// exportLog passes the instance's lines to Config.Logs.
func (w *worker) exportLog(ctx context.Context) {
	a := w.snapshot().Assignment
	if isOneOff(&a) {
		return
	}
	emit, after := w.m.cfg.Logs.Open(&a)
	w.stream(ctx, after, func(l service.LogLine) error {
		emit(ctx, l)
		return ctx.Err()
	})
}

// stream passes the instance's lines that are later than after, across restarts, until it has stopped.
func (w *worker) stream(ctx context.Context, after time.Time, pass func(service.LogLine) error) {
	emit := func(l service.LogLine) error {
		after = later(after, l.At)
		return pass(l)
	}
	for read := (service.Status{}); ; {
		status := w.snapshot().Status
		if status.State == service.StateStopped {
			seen := after
			for _, saved := range w.m.store.logs().of(w.key, w.snapshot().Assignment.Tenant, string(w.id)) {
				_ = saved.read(ctx, func(l service.LogLine) error { // nothing more can be shown
					if !l.At.After(seen) {
						return nil
					}
					return emit(l)
				})
			}
			return
		}
		// A container that has exited is read once per change of status.
		if status != read || running(status.State) {
			if w.readLog(ctx, container.LogsOptions{Follow: true}, after, emit) == nil {
				read = status
			}
		}
		if !retry.Pause(ctx, followInterval) {
			return
		}
	}
}
