package api

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	defaultLogTail = 200
	logKeepAlive   = 15 * time.Second
	// logRetry is how often a follower looks for new hosts and retries unreachable ones.
	logRetry = time.Second
	// logCloseWait bounds the request that closes a session. The agent closes an idle one itself.
	logCloseWait = 2 * time.Second
)

// serviceLogs is one call of StreamServiceLogs.
type serviceLogs struct {
	consoleService
	base   service.ConsoleRequest
	query  service.LogQuery
	stream *connect.ServerStream[pb.StreamServiceLogsResponse]
	hosts  map[ci.AgentID]*logHost
}

// logHost is the position in one host's lines.
type logHost struct {
	agent   ci.AgentID
	name    string
	session string // empty while none is open
	cursor  uint64
	since   time.Time // of the last line
	failing bool      // the caller has been warned
}

// StreamServiceLogs merges the recent lines of all hosts, and then follows each host.
func (c consoleService) StreamServiceLogs(ctx context.Context, req *pb.StreamServiceLogsRequest, stream *connect.ServerStream[pb.StreamServiceLogsResponse]) error {
	v := c.a.cfg.Store.View()
	s, err := c.a.findService(ctx, v, req)
	if err != nil {
		return err
	}
	q := service.LogQuery{Instance: strings.ToLower(req.GetInstance()), Tail: defaultLogTail, Follow: req.GetFollow()}
	q.Access, q.Search, q.Process = req.GetAccess(), req.GetSearch(), req.GetProcess()
	if err := checkLogFilters(v, s, req); err != nil {
		return err
	}
	if req.GetUntil() != nil {
		q.Until = req.GetUntil().AsTime()
	}
	if req.GetSince() != nil {
		if req.GetSince().CheckValid() != nil {
			return ci.FieldErrorf(ci.Invalid, "since", "since is not a valid time")
		}
		q.Since, q.Tail = req.GetSince().AsTime(), service.MaxLogLines
	}
	if req.Tail != nil {
		q.Tail = int(req.GetTail())
	}
	if q.Tail < 0 || q.Tail > service.MaxLogLines {
		return ci.FieldErrorf(ci.Invalid, "tail", "tail is %d; it must be 0 to %d", q.Tail, service.MaxLogLines)
	}
	l := &serviceLogs{consoleService: c, base: *c.request(ctx, s), query: q, stream: stream, hosts: map[ci.AgentID]*logHost{}}
	defer l.close(ctx)
	open, done := c.a.changes.whileOpen(ctx)
	defer done()
	began := time.Now()
	if err = l.recent(open, v, s); err == nil && q.Follow {
		err = l.follow(open, began)
	}
	if open.Err() != nil && ctx.Err() == nil {
		return errStopping
	}
	return err
}

func checkLogFilters(v *state.View, s *service.Service, req *pb.StreamServiceLogsRequest) error {
	switch {
	case len(req.GetSearch()) > service.MaxLogSearch:
		return ci.FieldErrorf(ci.Invalid, "search", "the search has %d bytes, and the limit is %d", len(req.GetSearch()), service.MaxLogSearch)
	case req.GetUntil() != nil && (req.GetFollow() || req.GetUntil().CheckValid() != nil):
		return ci.FieldErrorf(ci.Invalid, "until", "until must be a valid time, and cannot be used with follow")
	case req.GetProcess() == "":
		return nil
	}
	known := []string{service.MainProcess}
	for _, d := range v.Deployments(s.Key) {
		for _, p := range slices.Concat(d.Config.Processes, d.Config.Jobs) {
			if !slices.Contains(known, p.Name) {
				known = append(known, p.Name)
			}
		}
	}
	if !slices.Contains(known, req.GetProcess()) {
		return ci.FieldErrorf(ci.NotFound, "process", "%s has no process or job %q; it has %s", s.Key, ci.Cut(req.GetProcess(), maxName), names(known))
	}
	return nil
}

// newHosts returns the hosts that may have lines and are not known yet. That includes the
// environment's other hosts, which may have kept the output of a removed instance.
func (l *serviceLogs) newHosts(v *state.View, s *service.Service) (added []*logHost) {
	env := v.Environment(s.Key.Environment)
	for _, h := range v.Hosts() {
		agent, pool := v.Agent(h.Agent), v.Pool(v.Agent(h.Agent).Pool)
		runs := slices.ContainsFunc(s.Instances, func(in service.Instance) bool { return in.Agent == h.Agent })
		if l.hosts[h.Agent] == nil && (runs || env.HasPool(agent.Pool) && pool != nil && pool.Serves(s.Tenant) && !agent.Away()) {
			l.hosts[h.Agent] = &logHost{agent: h.Agent, name: agent.Name, since: l.query.Since}
			added = append(added, l.hosts[h.Agent])
		}
	}
	return added
}

// fetch returns a host's next lines: the recent ones if it has no session, else new ones.
// A failure becomes a warning, once.
func (l *serviceLogs) fetch(ctx context.Context, h *logHost, tail int) (res *service.ConsoleResponse, ok bool) {
	req := l.base
	if req.Session = h.session; req.Session == "" {
		q := l.query
		q.Tail, q.Since = tail, h.since
		if q.Access && tail > 0 && (q.Search != "" || !q.Until.IsZero()) {
			q.Tail = service.MaxLogLines // the access log is filtered below, after its host has masked it
		}
		req.Session, req.Logs = id.New(), &q
	} else {
		req.Read = &service.ConsoleRead{Cursor: h.cursor, Wait: consoleWait}
	}
	res, err := l.ask(ctx, h.agent, &req)
	if err != nil {
		res = &service.ConsoleResponse{}
		if kind := ci.KindOf(err); kind != ci.Unavailable && ctx.Err() == nil {
			h.session = "" // the agent has restarted
		}
		if !h.failing && (ci.KindOf(err) != ci.NotFound || req.Read == nil) {
			res.Warnings, h.failing = []string{fmt.Sprintf("lines from agent %s are missing: %v", h.name, err)}, true
		}
		return res, false
	}
	h.cursor, h.failing = res.Cursor, false
	if l.query.Follow {
		h.session = req.Session
	}
	for _, line := range res.Lines {
		if line.At.After(h.since) {
			h.since = line.At
		}
	}
	return res, true
}

func (l *serviceLogs) recent(ctx context.Context, v *state.View, s *service.Service) error {
	var (
		mu      sync.Mutex
		all     service.ConsoleResponse
		reached int
	)
	asking := lifecycle.NewTasks(ctx)
	defer func() { _ = asking.Stop() }() // Wait has returned the panics
	hosts := l.newHosts(v, s)
	for _, h := range hosts {
		asking.Go("read service logs", func(ctx context.Context) {
			res, ok := l.fetch(ctx, h, l.query.Tail)
			mu.Lock()
			defer mu.Unlock()
			all.Lines = service.LastLines(append(all.Lines, res.Lines...), l.query.Tail, service.MaxLogBytes)
			all.Warnings, all.Matched = append(all.Warnings, res.Warnings...), all.Matched || res.Matched
			if ok {
				reached++
			}
		})
	}
	if err := asking.Wait(); err != nil {
		return err
	}
	if route := v.Route(s.Key); l.query.Access && route != nil && !route.AccessLog {
		all.Warnings = append(all.Warnings, "the service does not record requests; set `access_log: true` in its file")
	}
	slices.Sort(all.Warnings)
	switch {
	case reached == 0 && len(hosts) > 0 && !l.query.Follow:
		return ci.Errorf(ci.Unavailable, "no host of %s is reachable: %s", s.Key, all.Warnings[0])
	case l.query.Instance != "" && !all.Matched && reached == len(hosts):
		return ci.FieldErrorf(ci.NotFound, "instance", "%s has no instance %q, and no host has kept output of one", s.Key, ci.Cut(l.query.Instance, maxName))
	}
	return l.send(ctx, &all)
}

func (l *serviceLogs) follow(ctx context.Context, began time.Time) error {
	news := make(chan *service.ConsoleResponse)
	following := lifecycle.NewTasks(ctx)
	defer func() { _ = following.Stop() }() // they only pass on lines
	start := func(h *logHost) {
		if h.since.IsZero() {
			h.since = began
		}
		following.Go("follow service logs", func(ctx context.Context) { l.followHost(ctx, h, news) })
	}
	for _, h := range l.hosts {
		start(h)
	}
	tick := time.NewTicker(logRetry)
	defer tick.Stop()
	for sent := time.Now(); ; {
		res := &service.ConsoleResponse{}
		select {
		case <-ctx.Done():
			return nil
		case res = <-news:
		case <-tick.C:
			v := l.a.cfg.Store.View()
			s := v.Service(l.base.Key)
			if s == nil || s.Tenant != l.base.Tenant {
				return ci.Errorf(ci.NotFound, "%s was removed", l.base.Key)
			}
			for _, h := range l.newHosts(v, s) {
				start(h)
			}
			if time.Since(sent) < logKeepAlive {
				continue
			}
		}
		if err := l.send(ctx, res); err != nil {
			return err
		}
		sent = time.Now()
	}
}

func (l *serviceLogs) followHost(ctx context.Context, h *logHost, news chan<- *service.ConsoleResponse) {
	for ctx.Err() == nil {
		res, ok := l.fetch(ctx, h, service.MaxLogLines)
		if len(res.Lines)+len(res.Warnings) > 0 {
			select {
			case news <- res:
			case <-ctx.Done():
			}
		}
		if !ok {
			retry.Pause(ctx, logRetry)
		}
	}
}

func (l *serviceLogs) send(ctx context.Context, res *service.ConsoleResponse) error {
	out := &pb.StreamServiceLogsResponse{Warnings: res.Warnings}
	for _, line := range res.Lines {
		stream := "stdout"
		if line.Stderr {
			stream = "stderr"
		}
		out.Lines = append(out.Lines, &pb.ServiceLogLine{
			At: timestamppb.New(line.At), Instance: string(line.Instance), Release: line.Release, Task: line.Task, Stream: stream, Text: line.Text,
			Process: line.Process,
		})
	}
	if err := extendDeadline(ctx, l.a.sendTimeout); err != nil {
		return err
	}
	return l.stream.Send(out)
}

// close ends the hosts' sessions.
func (l *serviceLogs) close(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), logCloseWait)
	defer cancel()
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, h := range l.hosts {
		if req := l.base; h.session != "" {
			req.Session = h.session
			wg.Go(func() { _, _ = l.ask(ctx, h.agent, &req) })
		}
	}
}
