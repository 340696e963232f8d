package api

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	// A trace ends after maxTraceEntries audit entries, maxCommitRuns runs or traceTime.
	maxTraceEntries = 2000
	traceTime       = 10 * time.Second
	// actionMerge has the resulting commit in SHA and the pull request's head in Before.
	actionMerge     = "pull_request.merge"
	actionRunCreate = "run.create"
)

var fullCommit = regexp.MustCompile(`\b(?:[0-9a-f]{64}|[0-9a-f]{40})\b`)

// commitSearch finds the audit entries of some commits. Those entries are also the index of
// archived runs, whose records would otherwise all have to be read.
type commitSearch struct {
	api     *API
	view    *state.View
	visible func(ci.TenantID) bool
	until   time.Time // zero is now
	// shipments adds the entries of these promotions to a scan.
	shipments []shipment

	entries  []*ci.AuditEntry // newest first
	runs     map[ci.RunID]ci.TenantID
	stopped  time.Time // older entries were not searched; zero if all were
	warnings []string
}

// TraceCommit returns the history of a commit.
func (s auditService) TraceCommit(ctx context.Context, req *pb.TraceCommitRequest) (*pb.TraceCommitResponse, error) {
	prefix := strings.ToLower(strings.TrimSpace(req.GetSha()))
	if !commitPrefix.MatchString(prefix) {
		return nil, ci.FieldErrorf(ci.Invalid, "sha", "%q is not a commit ID: give at least 4 hexadecimal digits, as `git rev-parse HEAD` prints them", req.GetSha())
	}
	tenant, who := ci.TenantID(req.GetTenant()), s.api.cfg.Caller(ctx)
	if tenant != "" {
		if _, err := s.api.tenant(ctx, req.GetTenant()); err != nil {
			return nil, err
		}
	}
	search := &commitSearch{
		api: s.api, view: s.api.cfg.Store.View(),
		visible: func(t ci.TenantID) bool { return who.sees(t) && (tenant == "" || t == tenant) },
	}
	if req.GetUntil() != nil {
		search.until = req.GetUntil().AsTime()
	}
	search.scan(ctx, prefix)
	sha, err := search.resolve(prefix)
	if err != nil {
		return nil, err
	}
	res := &pb.TraceCommitResponse{Sha: sha, Linked: search.linked(sha)}
	commits := append([]string{sha}, res.GetLinked()...)
	if len(res.GetLinked()) > 0 {
		search.scan(ctx, commits...)
	}
	search.shipments = shipmentsOf(search.entries)
	if slices.ContainsFunc(search.shipments, func(s shipment) bool { return !slices.Contains(commits, s.commit) }) {
		search.scan(ctx, commits...)
	}
	res.Change = search.change(sha)
	res.Reviewers = search.reviewers()
	res.Deployments = search.deployments(ctx, commits)
	res.Events = search.events(ctx)
	if res.Warnings = search.warnings; !search.stopped.IsZero() {
		res.IncompleteBefore = timestamppb.New(search.stopped)
	}
	return res, nil
}

// mentions returns the full commit IDs in the text of an entry.
func mentions(e *ci.AuditEntry) []string {
	return fullCommit.FindAllString(e.Before+" "+e.After+" "+e.Reason, -1)
}

// scan replaces the result with the entries and runs of the commits that have these prefixes.
func (s *commitSearch) scan(ctx context.Context, prefixes ...string) {
	s.entries, s.runs, s.stopped, s.warnings = nil, map[ci.RunID]ci.TenantID{}, time.Time{}, nil
	wanted := func(sha string) bool {
		return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(sha, p) })
	}
	mentioned := func(e *ci.AuditEntry) bool {
		return slices.ContainsFunc(prefixes, func(p string) bool { // far cheaper than mentions
			return strings.Contains(e.Before, p) || strings.Contains(e.After, p) || strings.Contains(e.Reason, p)
		}) && slices.ContainsFunc(mentions(e), wanted)
	}
	deadline, oldest, reached := time.Now().Add(traceTime), state.AuditKey{Index: s.view.Index() + 1}, time.Time{}
	visit := func(k state.AuditKey, e *ci.AuditEntry) bool {
		if oldest = k; !s.until.IsZero() && !e.At.Before(s.until) {
			return true
		}
		// Entries with the same time stay together, because a time is where the next call resumes.
		if !reached.IsZero() && !e.At.Equal(reached) && (len(s.entries) >= maxTraceEntries || len(s.runs) >= maxCommitRuns || time.Now().After(deadline)) {
			s.stopped = reached
			return false
		}
		reached = e.At
		if own := wanted(e.SHA); (own || mentioned(e) || s.shipped(e)) && s.visible(e.Tenant) {
			if s.entries = append(s.entries, e); own && e.Run != "" {
				s.runs[e.Run] = e.Tenant
			}
		}
		return true
	}
	s.view.AuditDesc(state.AuditKey{}, visit)
	for _, gone := s.view.AuditEntries(); gone > 0 && s.stopped.IsZero() && oldest != (state.AuditKey{}); {
		rest, err := s.api.cfg.Archive.AuditDesc(ctx, s.view.Cluster().Epoch, oldest, visit)
		if oldest = rest; err != nil {
			s.api.cfg.Log.WarnContext(ctx, "cannot read archived audit entries", "error", err)
			s.warnings = append(s.warnings, "the archived audit entries cannot be read; the coordinator's log has the cause")
			s.stopped = cmp.Or(reached, s.until, time.Now())
		}
	}
	for _, prefix := range prefixes { // runs that Slipway starts by itself may have no entry
		s.view.MatchingRuns(s.visible, state.RunFilter{SHA: prefix}, "", func(r *ci.Run) bool {
			if s.covers(r.CreatedAt) {
				s.runs[r.ID] = r.Tenant
			}
			return len(s.runs) < 2*maxCommitRuns
		})
	}
}

// covers reports whether a time is in the searched period.
func (s *commitSearch) covers(t time.Time) bool {
	return !t.Before(s.stopped) && (s.until.IsZero() || t.Before(s.until))
}

// resolve returns the one commit that a scan for a prefix has found, or "".
func (s *commitSearch) resolve(prefix string) (string, error) {
	var found []string
	for _, e := range s.entries {
		found = append(append(found, e.SHA), mentions(e)...)
	}
	for id := range s.runs {
		if r := s.view.Run(id); r != nil {
			found = append(found, r.Source.SHA)
		}
	}
	found = slices.DeleteFunc(found, func(sha string) bool { return !strings.HasPrefix(sha, prefix) })
	slices.Sort(found)
	switch found = slices.Compact(found); len(found) {
	case 0:
		return "", nil
	case 1:
		return found[0], nil
	}
	// A run can be submitted with an abbreviated ID of the same commit.
	if longest := found[len(found)-1]; !slices.ContainsFunc(found, func(sha string) bool { return !strings.HasPrefix(longest, sha) }) {
		return longest, nil
	}
	return "", ci.FieldErrorf(ci.Invalid, "sha", "%s matches several commits, such as %s and %s: give more digits", prefix, found[0], found[len(found)-1])
}

// linked returns the commits on the other side of the merges of a commit.
func (s *commitSearch) linked(sha string) (others []string) {
	for _, e := range s.entries {
		head := fullCommit.FindString(e.Before)
		switch {
		case e.Action != actionMerge || head == "" || e.SHA == "" || head == e.SHA:
		case e.SHA == sha:
			others = append(others, head)
		case head == sha:
			others = append(others, e.SHA)
		}
	}
	slices.Sort(others)
	return slices.Compact(others)
}

// events returns the entries and the events of the runs, oldest first.
func (s *commitSearch) events(ctx context.Context) (events []*pb.TraceEvent) {
	runs := s.readRuns(ctx)
	created := map[ci.RunID]*pb.TraceEvent{}
	for _, r := range runs {
		created[r.ID] = runCreated(r)
		events = append(events, created[r.ID])
	}
	for _, e := range slices.Backward(s.entries) {
		if event := created[e.Run]; event != nil && e.Action == actionRunCreate {
			event.Seq, event.At = e.Seq, timestamppb.New(e.At)
			continue
		}
		summary := e.After
		if e.Before != "" {
			summary = e.Before + " -> " + cmp.Or(e.After, "none")
		}
		events = append(events, &pb.TraceEvent{
			At: timestamppb.New(e.At), Kind: traceKind(e.Action), Action: e.Action, Actor: e.Actor.String(), Tenant: string(e.Tenant),
			Sha: e.SHA, Run: string(e.Run), Step: e.Step, Summary: summary, Reason: e.Reason, Seq: e.Seq,
		})
	}
	tests, err := s.api.testEvents(ctx, runs)
	if err != nil {
		s.api.cfg.Log.WarnContext(ctx, "cannot read test reports", "error", err)
		s.warnings = append(s.warnings, "the test reports cannot be read; the coordinator's log has the cause")
	}
	events = append(events, tests...)
	for _, r := range runs {
		if r.State.Terminal() {
			events = append(events, runFinished(r))
		}
	}
	slices.SortStableFunc(events, func(a, b *pb.TraceEvent) int { return a.GetAt().AsTime().Compare(b.GetAt().AsTime()) })
	return events
}

// readRuns returns the runs that were created in the searched period, oldest first.
func (s *commitSearch) readRuns(ctx context.Context) (runs []*ci.Run) {
	for _, id := range slices.Sorted(maps.Keys(s.runs)) {
		r, err := s.view.Run(id), error(nil)
		if r == nil {
			r, err = s.api.cfg.Archive.Run(ctx, s.runs[id], id)
		}
		switch {
		case ci.KindOf(err) == ci.NotFound:
			s.warnings = append(s.warnings, fmt.Sprintf("the record of run %s has been deleted", id))
		case err != nil:
			s.api.cfg.Log.WarnContext(ctx, "cannot read an archived run", "run", id, "error", err)
			s.warnings = append(s.warnings, fmt.Sprintf("the record of run %s cannot be read; the coordinator's log has the cause", id))
		case s.visible(r.Tenant) && s.covers(r.CreatedAt):
			runs = append(runs, r)
		}
	}
	return runs
}

// traceKind groups the actions of the audit log.
func traceKind(action string) string {
	noun, verb, _ := strings.Cut(action, ".")
	switch {
	case strings.Contains(verb, "rollback") || noun == "rollback":
		return "rollback"
	case verb == "approve" || verb == "reject" || noun == "approval":
		return "approval"
	case verb == "merge":
		return "merge"
	}
	switch noun {
	case "run", "step", "attempt":
		return "run"
	case "deployment", "promotion":
		return "deployment"
	case "merge", "release", "policy", "sandbox":
		return noun
	}
	return "other"
}
