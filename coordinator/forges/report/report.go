// Package report writes commit statuses and pull request comments. The replicated state
// lists those that are out of date (state.Report). The leader renders each from the
// current state, writes it and removes it from the list. Writes are idempotent, so a new
// leader can repeat one.
package report

import (
	"context"
	"errors"
	"path"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/forges/ratelimit"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/coordinator/runs/failurelog"
	"github.com/slipway-ci/slipway/coordinator/runs/results"
	"github.com/slipway-ci/slipway/coordinator/runs/shardplan"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

const (
	// commentInterval is the shortest time between two edits of one comment.
	commentInterval = 2 * time.Second
	sendTimeout     = time.Minute
	logTimeout      = 5 * time.Second
	// logAttempts is how often a report is sent while a log that it quotes is unavailable.
	logAttempts = 5
)

var errNoLog = errors.New("a log is unavailable")

// Config is what a Reporter needs.
type Config struct {
	Store    links.Store
	Proposer state.Proposer
	Links    *links.Service
	// Archived returns a run that has left the state, or ci.NotFound.
	Archived func(context.Context, ci.TenantID, ci.RunID) (*ci.Run, error)
	Results  *results.Reader
	// TestLists has the tests that shards were given. Without it, no test counts as missing.
	TestLists shardplan.Lists
	// Tail returns the last records of an attempt's log. The agent has masked secrets in them.
	Tail func(ctx context.Context, r *ci.Run, step string, a *ci.Attempt, records int) ([]logpath.Record, error)
	// ReadLog returns at most limit records of an attempt's log after the first from, and the number of the last one.
	// A negative from counts back from the end. If it is set, it replaces Tail.
	ReadLog func(ctx context.Context, r *ci.Run, step string, a *ci.Attempt, from int64, limit int) ([]logpath.Record, int64, error)
}

// Reporter sends reports while Run runs.
type Reporter struct{ cfg Config }

// New returns a Reporter.
func New(cfg Config) *Reporter { return &Reporter{cfg: cfg} }

// Run sends reports until ctx ends. It runs on the leader, with one writer for each link.
func (r *Reporter) Run(ctx context.Context, loops *reconcile.Monitor) error {
	return links.Each(ctx, loops, r.cfg.Store, []string{state.ReportsTable}, (*state.View).HasReport, func(id ci.RepoID) links.Pass {
		return (&sender{cfg: &r.cfg, id: id, delays: map[string]*delay{}, written: map[string]written{}, ancestry: ancestry{}}).pass
	})
}

type sender struct {
	cfg *Config
	id  ci.RepoID
	// paused holds back all reports after a failure, and delays the one that failed for
	// longer, so that it cannot starve the others.
	paused delay
	delays map[string]*delay // by key
	// limited holds back the reports of each priority until a rate limit ends.
	limited [ratelimit.Priorities]time.Time
	written map[string]written // by key

	ancestry ancestry
}

type delay struct {
	// since is when the sender first saw the unsent report.
	since    time.Time
	until    time.Time
	backoff  links.Backoff
	failures int
	err      error
}

// pass sends the oldest report that is due, and returns when to send the next.
func (s *sender) pass(ctx context.Context) time.Time {
	now, v := time.Now(), s.cfg.Store.View()
	if now.Before(s.paused.until) {
		return s.paused.until
	}
	var errs []error
	for key, d := range s.delays {
		if v.Report(key) == nil && !now.Before(d.until) {
			delete(s.delays, key)
		} else if d.err != nil {
			errs = append(errs, d.err)
		}
	}
	s.cfg.Links.SetError(ctx, s.id, true, errs...)
	next := now.Add(time.Minute)
	for _, report := range v.Reports(s.id) {
		d := s.delays[report.Key()]
		if d == nil {
			d = &delay{}
			s.delays[report.Key()] = d
		}
		if d.since.IsZero() {
			d.since = now
		}
		p := planReport(v, report, s.written[report.Key()], d.since, now)
		due := slices.MaxFunc([]time.Time{d.until, p.notBefore, s.limited[p.priority]}, time.Time.Compare)
		if p.replaceable && now.Before(s.limited[p.priority]) {
			due = later(d.until, p.notBefore) // to discard it
		}
		if !now.Before(due) {
			s.attempt(ctx, report, p, d)
			return now
		}
		next = earlier(next, due)
		if now.Before(p.promotion) {
			next = earlier(next, p.promotion)
		}
	}
	return next
}

func (s *sender) attempt(ctx context.Context, report *state.Report, p plan, d *delay) {
	ctx, cancel := context.WithTimeout(ratelimit.WithClass(ctx, ratelimit.Class{Writes: p.priority}), sendTimeout)
	defer cancel()
	var err error = &ratelimit.WriteError{Priority: p.priority, Until: s.limited[p.priority]}
	if !time.Now().Before(s.limited[p.priority]) {
		err = s.send(ctx, report)
	}
	if limit, ok := errors.AsType[*ratelimit.WriteError](err); ok {
		for priority := p.priority; priority < ratelimit.Priorities; priority++ {
			s.limited[priority] = later(s.limited[priority], limit.Until)
		}
		if !p.replaceable {
			return
		}
		err = nil
	} else if err == nil || errors.Is(err, errNoLog) {
		s.remember(report, p, err)
	}
	if errors.Is(err, errNoLog) {
		if d.failures++; d.failures < logAttempts {
			d.until, d.err = time.Now().Add(commentInterval<<d.failures), nil
			return
		}
		err = nil
	}
	if rejected := errors.Is(err, forge.ErrInvalid) || errors.Is(err, forge.ErrTooLarge); err == nil || rejected {
		*d = delay{err: err}
		switch {
		case rejected: // repeating it is useless; show the error for a while
			d.until = time.Now().Add(time.Minute)
		case report.PullRequest != 0:
			d.until = time.Now().Add(commentInterval)
		}
		sent := &state.ReportSent{Key: report.Key(), Version: report.Version}
		if _, err = s.cfg.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: sent}); err == nil {
			s.paused = delay{}
			return
		}
	}
	limit := 5 * time.Minute
	if forge.Temporary(err) || ci.KindOf(err) == ci.Unavailable {
		limit = 15 * time.Second
	}
	s.paused.until = time.Now().Add(s.paused.backoff.Next(5 * time.Second))
	d.until, d.err = s.paused.until.Add(d.backoff.Next(limit)), err
	if until, ok := forge.RetryAt(err); ok && until.After(s.paused.until) {
		s.paused.until = until
	}
	s.cfg.Links.SetError(ctx, s.id, true, err)
}

// send writes one status or comment. After errNoLog it has been written without that log.
func (s *sender) send(ctx context.Context, report *state.Report) error {
	r := s.cfg.Store.View().Repo(s.id)
	if r == nil {
		return nil
	}
	return s.cfg.Links.Write(ctx, r, func(r *ci.Repo) error { return s.write(ctx, r, report) })
}

func (s *sender) write(ctx context.Context, r *ci.Repo, report *state.Report) error {
	v := s.cfg.Store.View()
	f, err := s.cfg.Links.Open(ctx, r.Forge)
	if err != nil {
		return err
	}
	g := gatherer{cfg: s.cfg, view: v, repo: r}
	l := &locator{view: v, repo: r, commit: report.Commit, web: s.cfg.Links.URL(), forge: f.Hosted, known: s.ancestry}
	if report.PullRequest != 0 {
		text, err := g.comment(ctx, l, report.PullRequest)
		if err != nil || text == "" {
			return err
		}
		if _, err := f.UpsertComment(ctx, r.Name, report.PullRequest, marker(r), text); err != nil {
			return err
		}
		return g.missing
	}
	if report.Placement.Service != "" {
		status := l.at(ctx, report.Placement).status(report.Check.Name)
		if l.err != nil {
			return l.err
		}
		return f.SetStatus(ctx, r.Name, report.Commit, status)
	}
	if report.Sandbox != 0 {
		return f.SetStatus(ctx, r.Name, report.Commit, g.sandbox(report.Sandbox).status(report.Check.Name, report.Commit))
	}
	if report.Step != "" {
		run, err := g.runOfStep(ctx, report)
		if err != nil {
			return err
		}
		return f.SetStatus(ctx, r.Name, report.Commit, stepStatus(s.cfg.Links.URL(), report, run))
	}
	check := report.Check
	if newest := v.CheckRun(r.ID, report.Commit, check.Name); newest != nil && check.Run != "" {
		check.Run = max(check.Run, newest.ID) // two refs can be at one commit
		check = afterRetarget(v, newest, check)
	}
	if row := v.Forge(r.Forge); row != nil && row.AppID != 0 {
		g.logs = maxLogs // only a check run has a summary to show them in
	}
	results, err := g.results(ctx, []ci.Check{check})
	if err != nil {
		return err
	}
	if err := f.SetStatus(ctx, r.Name, report.Commit, status(results[0])); err != nil {
		return err
	}
	return g.missing
}

// afterRetarget returns the check that has replaced a run for a former base branch without
// a run of its own, such as a skip. Otherwise it returns check.
func afterRetarget(v *state.View, run *ci.Run, check ci.Check) ci.Check {
	h := v.Head(run.Trigger.Repo, ci.PullRef(run.Trigger.PullRequest))
	if !h.Open() || h.Commit != run.Source.SHA || !decide.ForFormerBase(run, h) ||
		slices.ContainsFunc(v.Heads(h.Repo), func(o *ci.Head) bool { return o != h && o.Pull != nil && o.Open() && o.Commit == h.Commit }) {
		return check
	}
	if i := slices.IndexFunc(h.Checks, func(c ci.Check) bool { return c.Name == check.Name && c.Run == "" }); i >= 0 {
		return h.Checks[i]
	}
	return check
}

// gatherer collects what a report shows.
type gatherer struct {
	cfg     *Config
	view    *state.View
	repo    *ci.Repo
	logs    int // how many more may be quoted
	missing error
}

// comment returns the text of a pull request's comment, or "" if the pull request is unknown.
func (g *gatherer) comment(ctx context.Context, l *locator, number int) (string, error) {
	merge := mergeState{queue: g.view.Pull(g.repo, number) != nil}
	l.commit = state.MergeCommit(g.view, g.repo, number)
	if l.commit != "" {
		merge.deployments = placementSection(l.commit, l.everywhere(ctx))
	}
	if l.err != nil {
		return "", l.err
	}
	h := g.view.Head(g.repo.ID, ci.PullRef(number))
	switch {
	case h == nil && merge.deployments == "":
		return "", nil
	case h == nil: // its results have expired
		return heading(g.repo) + merge.deployments, nil
	}
	g.logs = maxLogs
	results, err := g.results(ctx, h.Checks)
	if err != nil {
		return "", err
	}
	sandbox := g.sandboxInChange(ctx, number)
	sandbox.Failure, err = g.verificationFailure(ctx, sandbox)
	if err != nil {
		return "", err
	}
	return comment(g.repo, h, sandbox, merge, results), nil
}

func (g *gatherer) results(ctx context.Context, checks []ci.Check) (results []result, _ error) {
	for _, c := range checks {
		res := result{Check: c, Title: path.Base(c.File)}
		if c.Run != "" {
			var err error
			if res.run = g.view.Run(c.Run); res.run == nil {
				res.run, err = g.cfg.Archived(ctx, g.repo.Tenant, c.Run)
			}
			if err != nil && ci.KindOf(err) != ci.NotFound {
				return nil, err
			}
			res.URL = g.cfg.Links.URL() + "/runs/" + string(c.Run)
		}
		if res.run != nil {
			res.Title, res.Logs = res.run.Workflow.Name, g.excerpts(ctx, res.run)
			res.findings = g.findings(ctx, res.run, c.File)
		}
		results = append(results, res)
	}
	return results, nil
}

// excerpts returns the excerpts of the logs of failed steps, by step.
func (g *gatherer) excerpts(ctx context.Context, r *ci.Run) map[string]quote {
	quotes := map[string]quote{}
	children := failurelog.SharedChildren(ctx, g.view, g.cfg.Archived, r)
	for _, f := range failurelog.Failures(r, children, g.logs) {
		g.logs--
		q, err := g.quote(ctx, f.Run, f.Logged)
		if err != nil {
			q = quote{text: "(the log is unavailable)"}
			g.missing = errNoLog
		}
		if f.Run != r {
			q.child = f.Run.ID
			q.childStep = f.Logged.ID
		}
		quotes[f.Step.ID] = q
	}
	return quotes
}

func (g *gatherer) quote(ctx context.Context, r *ci.Run, s *ci.StepRun) (quote, error) {
	ctx, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	a := s.Last()
	if g.cfg.ReadLog == nil {
		records, err := g.cfg.Tail(ctx, r, s.ID, a, tailLines)
		e := failurelog.Pick(records, 0, a)
		return quote{text: e.Text(), matched: e.Matched}, err
	}
	e, _, err := failurelog.Read(ctx, g.cfg.ReadLog, r, s.ID, a)
	return quote{text: e.Text(), matched: e.Matched, attempt: a.Number, line: e.Line}, err
}
