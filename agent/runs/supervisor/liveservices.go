package supervisor

import (
	"context"
	"sync"

	"github.com/slipway-ci/slipway/agent/identity/mask"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// liveServices holds how far the logs of an attempt's services have been read for viewers.
// The position stays on the agent, because the masker's state can hold the beginning of a secret.
type liveServices struct {
	mu   sync.Mutex
	logs map[string]*liveService
}

// liveService is a runtime.Sink that remembers the position of its last record.
type liveService struct {
	masker *mask.Masker
	sink   runtime.Sink
	tail   *lineTail
	cursor runtime.Cursor
}

func (l *liveService) Write(batch ...runtime.Record) error {
	l.cursor = batch[len(batch)-1].Cursor
	return l.sink.Write(batch...)
}

// ServiceLog returns the latest complete lines of a running attempt's service. It has none for a service that does not run.
func (s *Supervisor) ServiceLog(ctx context.Context, q logpath.ServiceLogQuery) (page logpath.ServiceLogPage, err error) {
	s.mu.Lock()
	w := s.workers[q.Attempt]
	s.mu.Unlock()
	runner := s.deps.Containers
	if page.Total = q.From; w == nil || runner == nil || !w.secrets.isKnown() {
		return page, nil
	}
	masker, lost := w.secrets.current()
	if lost != nil {
		return page, ci.Errorf(ci.Conflict, "the log of service %s is withheld: %s", q.Service, lost.Error())
	}
	w.services.mu.Lock()
	defer w.services.mu.Unlock()
	l := w.services.logs[q.Service]
	if l == nil || l.masker != masker {
		l = &liveService{masker: masker, tail: &lineTail{limit: logpath.MaxServiceLines}}
		if l.sink = l.tail; masker != nil {
			l.sink = newMaskSink(l.tail, masker, "")
		}
		if w.services.logs == nil {
			w.services.logs = map[string]*liveService{}
		}
		w.services.logs[q.Service] = l
	}
	if err := runner.ServiceLogAfter(ctx, w.id, q.Service, l.cursor, l); err != nil && ci.KindOf(err) != ci.NotFound {
		return page, err
	}
	page.Total = max(l.tail.total, q.From)
	for _, line := range l.tail.lines[max(len(l.tail.lines)-(page.Total-q.From), 0):] {
		page.Lines = append(page.Lines, []byte(line))
	}
	return page, nil
}
