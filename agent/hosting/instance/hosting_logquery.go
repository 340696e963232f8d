package instance

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"

	"github.com/slipway-ci/slipway/shared/service"
)

// searchTimeout bounds one query. The coordinator waits a little longer.
const searchTimeout = 10 * time.Second

// logSearch collects the last lines that match a query.
type logSearch struct {
	query    *service.LogQuery
	matches  func(*service.LogLine) bool
	lines    []service.LogLine
	added    int // bytes since lines was last reduced
	warnings []string
	// positions has the time of each instance's last line, from which a follower continues.
	positions map[service.InstanceID]time.Time
}

func (s *logSearch) add(l service.LogLine) error {
	s.positions[l.Instance] = later(s.positions[l.Instance], l.At)
	if s.matches(&l) {
		s.lines = append(s.lines, l)
		if s.added += l.Size(); s.added > service.MaxLogBytes {
			s.reduce()
		}
	}
	return nil
}

func (s *logSearch) reduce() {
	s.lines, s.added = service.LastLines(s.lines, s.query.Tail, service.MaxLogBytes), 0
}

// live reads the log of a container. It reports false if there is none.
func (s *logSearch) live(ctx context.Context, w *worker) bool {
	opts, q := container.LogsOptions{}, s.query
	if q.Search == "" && q.Until.IsZero() || q.Tail == 0 {
		opts.Tail = strconv.Itoa(max(q.Tail, 1)) // at least one line, to learn where to follow from
	}
	err := w.readLog(ctx, opts, q.Since, s.add)
	if err != nil && !errdefs.IsNotFound(err) && !errdefs.IsConflict(err) {
		if ctx.Err() != nil {
			err = errors.New("the time limit has passed; narrow the query with --since or --instance")
		}
		s.warnings = append(s.warnings, fmt.Sprintf("cannot read the output of instance %s: %v", w.id, err))
	}
	return !s.positions[w.id].IsZero()
}

// saved reads the files, newest first, that can still have one of the last lines.
func (s *logSearch) saved(ctx context.Context, logs []savedLog) {
	for _, l := range logs {
		s.reduce()
		enough := len(s.lines) == s.query.Tail && (len(s.lines) == 0 || s.lines[0].At.After(l.ended))
		if enough || !l.ended.After(s.query.Since) {
			return
		}
		err := l.read(ctx, func(line service.LogLine) error {
			if !s.query.Until.IsZero() && line.At.After(s.query.Until.Add(time.Second)) || !s.query.SelectsProcess(line.Process) {
				return errPastQuery
			}
			return s.add(line)
		})
		if ctx.Err() != nil {
			s.warnings = append(s.warnings, fmt.Sprintf("the time limit has passed, so lines before %s are missing; continue with --until %[1]s",
				l.ended.UTC().Add(time.Second).Format(time.RFC3339)))
			return
		} else if err != nil && !errors.Is(err, errPastQuery) && !errors.Is(err, fs.ErrNotExist) {
			s.warnings = append(s.warnings, fmt.Sprintf("cannot read the saved output of instance %s: %v", l.instance, err))
		}
	}
}

var errPastQuery = errors.New("no later line of the file can match")

// logs returns the recent lines of a service and, for a follower, opens its session.
func (c *console) logs(ctx context.Context, req *service.ConsoleRequest) (*service.ConsoleResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	q, res := req.Logs, &service.ConsoleResponse{}
	search := &logSearch{query: q, matches: q.Matcher(), positions: map[service.InstanceID]time.Time{}}
	read := map[service.InstanceID]bool{}
	for _, w := range c.m.matching(req, q.Instance) {
		if res.Matched = true; q.SelectsProcess(w.snapshot().Assignment.Process) {
			read[w.id] = search.live(ctx, w)
		}
	}
	// Read second: the lines of a container that was just removed are here by now.
	var saved []savedLog
	for _, l := range c.m.store.logs().of(req.Key, req.Tenant, q.Instance) {
		if res.Matched = true; !read[l.instance] {
			saved, search.positions[l.instance] = append(saved, l), l.ended
		}
	}
	search.saved(ctx, saved)
	search.reduce()
	if res.Lines, res.Warnings = search.lines, search.warnings; !q.Follow {
		return res, nil
	}
	s, fresh, err := c.sessions.Open(req)
	if err == nil && fresh {
		err = s.Run(c.m.tasks, func(ctx context.Context) error { c.follow(ctx, s, req, search.positions); return nil })
	}
	return res, err
}
