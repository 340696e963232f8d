package api

import (
	"context"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/runs/logmatch"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	defaultMatches = 100
	maxMatches     = 1000
	maxQuery       = 1024 // bytes
	// logSearchFor is how long one call scans. The caller continues from the cursor, so it
	// can show progress and abandon the search of a large log.
	logSearchFor = time.Second
	// clockEvery is how many bytes are searched between two checks of that time. An expression may be slow.
	clockEvery = 4 << 10
	// A match's text has at most maxExcerpt bytes. In a longer record it starts
	// excerptLead bytes before the match.
	maxExcerpt, excerptLead = 300, 60
)

// logService serves LogService.
type logService struct{ a *API }

// SearchLog returns the records of a log that match a query.
func (s logService) SearchLog(ctx context.Context, req *pb.SearchLogRequest) (*pb.SearchLogResponse, error) {
	if req.GetExcerpt() {
		return s.searchExcerpt(ctx, req)
	}
	limit, err := bounded(req.GetLimit(), defaultMatches, maxMatches)
	if err != nil {
		return nil, err
	}
	cursor, err := parseLogCursor(req.GetCursor(), req.GetAttempt())
	if err != nil {
		return nil, err
	}
	matcher, err := logMatcher(req)
	if err != nil {
		return nil, err
	}
	r, err := s.a.find(ctx, s.a.cfg.Store.View(), req.GetRun())
	if err != nil {
		return nil, err
	}
	q, attempt, err := s.locate(r, req.GetStep(), cursor.attempt)
	if err != nil {
		return nil, err
	}
	q.From = cursor.records
	res, deadline := &pb.SearchLogResponse{}, time.Now().Add(logSearchFor)
	unclocked := 0
	for stop := false; !stop && !res.GetDone(); {
		page, err := s.page(ctx, q)
		if err != nil {
			return nil, err
		}
		for _, record := range page.Records {
			q.From++
			text, at := matcher.Find(record.Data)
			if at >= 0 {
				res.Matches = append(res.Matches, &pb.LogMatch{Line: float64(q.From), Text: excerpt(text, at)})
			}
			unclocked += len(record.Data) + 1
			if unclocked >= clockEvery {
				unclocked, stop = 0, time.Now().After(deadline)
			}
			stop = stop || len(res.GetMatches()) == limit
			if stop {
				break
			}
		}
		res.Done = q.From >= page.Next && (page.End || len(page.Records) == 0)
	}
	res.Cursor = logCursor{attempt: attempt.Number, records: q.From, bare: cursor.bare}.String()
	return res, nil
}

// locate returns the query for the first page of an attempt's log.
func (s logService) locate(r *ci.Run, step string, number int) (LogQuery, *ci.Attempt, error) {
	sr, err := findStep(r, step)
	if err != nil {
		return LogQuery{}, nil, err
	}
	at, err := findAttempt(r, sr, number)
	if err != nil {
		return LogQuery{}, nil, err
	}
	if at == nil || at.Fence == 0 {
		return LogQuery{}, nil, ci.FieldErrorf(ci.NotFound, "attempt", "step %s of run %s has no log: no agent has started it", step, r.ID)
	}
	return LogQuery{
		Path: s.a.path(r, step, at), Attempt: at.ID, Limit: maxRecords,
		Over: func() (ci.LogManifest, bool) { return s.a.attemptFinished(r.ID, step, at) },
	}, at, nil
}

// page reads one page. Unlike a follower of a log, a search or a download must not skip
// records that are unavailable.
func (s logService) page(ctx context.Context, q LogQuery) (LogPage, error) {
	page, err := s.a.cfg.Logs.Read(ctx, q)
	if err == nil && page.Missing > 0 {
		err = ci.Errorf(ci.Unavailable, "%d lines of the log are in the object store, which is unavailable; try again later", page.Missing)
	}
	return page, err
}

func logMatcher(req *pb.SearchLogRequest) (*logmatch.Matcher, error) {
	query := req.GetQuery()
	if query == "" || len(query) > maxQuery {
		return nil, ci.FieldErrorf(ci.Invalid, "query", "the query has %d bytes; it must have 1 to %d", len(query), maxQuery)
	}
	m, err := logmatch.New(query, req.GetRegex(), req.GetCaseSensitive())
	if err != nil {
		return nil, ci.FieldErrorf(ci.Invalid, "query", "the query is not an RE2 expression: %w", err)
	}
	return m, nil
}

func excerpt(text []byte, at int) string {
	if len(text) > maxExcerpt {
		start := min(max(0, at-excerptLead), len(text)-maxExcerpt)
		text = text[start : start+maxExcerpt]
	}
	return strings.ToValidUTF8(string(text), "")
}
