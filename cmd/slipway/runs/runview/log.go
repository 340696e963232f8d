package runview

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// LogOptions say how a log is read.
type LogOptions struct {
	Follow      bool
	Tail        int32
	From        int64
	Unavailable func(error)
	Page        func() error // behind each page, before the next is asked for; nil: nothing
	// Retried and ReuseRecord are as in slipway.Log.
	Retried     func(attempt int32) error
	ReuseRecord bool
}

// ReadLog hands every record of an attempt's log to emit, once and in order.
func ReadLog(ctx context.Context, cl *slipway.Client, ref Ref, opt LogOptions, emit func(*pb.LogRecord) error) error {
	log := slipway.Log{Run: ref.Run, Step: ref.Step, Attempt: ref.Attempt, Tail: opt.Tail, Follow: opt.Follow, Retried: opt.Retried, ReuseRecord: opt.ReuseRecord}
	if opt.From > 1 {
		log.Cursor = strconv.FormatInt(opt.From-1, 10)
	}
	if opt.Page != nil {
		log.Page = func(string) error { return opt.Page() }
	}
	if opt.Unavailable != nil {
		ctx = slipway.Patiently(ctx, opt.Unavailable)
	}
	return cl.Logs(ctx, log, emit)
}

// LineWriter joins the parts of long lines, each stream by itself.
type LineWriter struct {
	Emit  func(text string)
	Stamp bool
	held  map[string]*strings.Builder
}

// heldLimit bounds what is kept of a line without an end, in bytes.
const heldLimit = 1 << 20

const stampFormat = "2006-01-02T15:04:05.000000Z "

// InServiceGroup reports whether a record belongs to the log of one of the step's services.
func InServiceGroup(r *pb.LogRecord) bool {
	return r.GetStream() == logpath.System.String() && logpath.InServiceGroup(r.GetData())
}

// Record adds a log record, and emits the line once it is complete. The log of a service is
// reduced to one line that says how to get it.
func (l *LineWriter) Record(r *pb.LogRecord) error {
	if InServiceGroup(r) {
		return nil
	}
	data := r.GetData()
	if r.GetStream() == logpath.System.String() {
		id, summary, ok := logpath.CutServiceGroupStart(data)
		if ok {
			data = fmt.Appendf(nil, "service %s: `slipway logs RUN/STEP --service %[1]s` prints %s", id, summary)
		}
	}
	if len(l.held) == 0 && !r.GetPartial() && !l.Stamp { // most lines have one part
		l.line(string(data))
		return nil
	}
	b := l.held[r.GetStream()]
	if b == nil {
		if l.held == nil {
			l.held = map[string]*strings.Builder{}
		}
		b = &strings.Builder{}
		l.held[r.GetStream()] = b
	}
	if b.Len() == 0 && l.Stamp {
		b.WriteString(r.GetAt().AsTime().Format(stampFormat))
	}
	b.Write(data)
	if r.GetPartial() && b.Len() < heldLimit {
		return nil
	}
	l.line(b.String())
	delete(l.held, r.GetStream())
	return nil
}

// Begun is what there is of a line that has no end yet.
func (l *LineWriter) Begun() string {
	for _, b := range l.held {
		if text := b.String(); text != "" {
			if l.Stamp {
				text = text[len(stampFormat):]
			}
			return strings.ReplaceAll(render.LogLine(text), "\t", " ") // a tab is as wide as it likes
		}
	}
	return ""
}

// line prints one, of which the time before it is no part.
func (l *LineWriter) line(text string) {
	stamp := ""
	if l.Stamp {
		stamp, text = text[:len(stampFormat)], text[len(stampFormat):]
	}
	l.Emit(stamp + render.LogLine(text))
}

// Flush prints lines that never ended.
func (l *LineWriter) Flush() {
	for _, b := range l.held {
		if b.Len() > 0 {
			l.line(b.String())
			b.Reset()
		}
	}
}
