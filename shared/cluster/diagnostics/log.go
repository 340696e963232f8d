package diagnostics

import (
	"context"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	// maxLog is about the most bytes of log that a node keeps.
	maxLog = 1 << 20
	// maxValue is the most bytes of a message or an attribute.
	maxValue = 4 << 10
	// fieldSize is what an entry or an attribute takes besides its text.
	fieldSize = 48
)

// publicAttributes are the log attributes whose text a report shows: names, addresses and causes. Others, such as
// "line", "message" and "detail", may have what a step, a service or an outside server has written.
var publicAttributes = strings.Fields(`
	cause err error panic problem reason refuses remedy stack warning why
	action addr address agent api attempt backup bucket by certificate change cluster container coordinator dir directory
	driver endpoint engine error_id executor executors file follower from group host id image index instance kept key kind
	last-leader-addr last-leader-id leader-address leader-id loop member method mirror name node op operation order outcome
	part path peer phase pool promotion registry rejected replaced repo repository role run runtime sandbox seen server-addr
	server-id service setting socket stage state step suspected tenant to version volume voters what who zone`)

// entry is a log record whose attributes have passed the allow-list. It is redacted when it is read, which is rare.
type entry struct {
	time    time.Time
	level   slog.Level
	message string
	fields  []field
}

type field struct{ key, value string }

func (e entry) size() int {
	size := fieldSize + len(e.message)
	for _, f := range e.fields {
		size += fieldSize + len(f.value)
	}
	return size
}

// recentLog keeps the latest entries.
type recentLog struct {
	mu      sync.Mutex
	entries []entry
	size    int
}

func (l *recentLog) add(e entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = append(l.entries, e)
	l.size += e.size()
	for l.size > maxLog {
		l.size -= l.entries[0].size()
		l.entries[0] = entry{}
		l.entries = l.entries[1:]
	}
}

// text returns a line for each entry, oldest first.
func (l *recentLog) text(redact func(string) string) string {
	l.mu.Lock()
	entries := slices.Clone(l.entries)
	l.mu.Unlock()
	var text strings.Builder
	for _, e := range entries {
		text.WriteString(e.time.UTC().Format("2006-01-02T15:04:05.000Z") + " " + e.level.String() + " " + quote(redact(e.message)))
		for _, f := range e.fields {
			text.WriteString(" " + f.key + "=" + quote(redact(f.value)))
		}
		text.WriteString("\n")
	}
	return text.String()
}

func quote(value string) string {
	if value == "" || strings.ContainsFunc(value, func(r rune) bool { return r <= ' ' || r == '"' }) {
		return strconv.Quote(value)
	}
	return value
}

// logHandler records from the level info, whatever the node's own level. Debug records quote requests.
type logHandler struct {
	log    *recentLog
	group  string // ends with a dot
	fields []field
}

func (logHandler) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelInfo }

func (h logHandler) Handle(_ context.Context, record slog.Record) error {
	fields := slices.Clip(h.fields)
	for attr := range record.Attrs {
		fields = append(fields, h.field(attr))
	}
	h.log.add(entry{record.Time, record.Level, shorten(record.Message), fields})
	return nil
}

func (h logHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	h.fields = slices.Clip(h.fields)
	for _, attr := range attrs {
		h.fields = append(h.fields, h.field(attr))
	}
	return h
}

func (h logHandler) WithGroup(name string) slog.Handler {
	h.group += name + "."
	return h
}

func (h logHandler) field(attr slog.Attr) field {
	value := attr.Value.Resolve()
	hasText := value.Kind() == slog.KindString || value.Kind() == slog.KindAny || value.Kind() == slog.KindGroup
	if hasText && !slices.Contains(publicAttributes, attr.Key) {
		return field{h.group + attr.Key, omitted}
	}
	return field{h.group + attr.Key, shorten(value.String())}
}

// shorten cuts between words, because the start of a secret would not be recognized.
func shorten(text string) string {
	if len(text) <= maxValue {
		return text
	}
	return text[:strings.LastIndexAny(text[:maxValue], " \n")+1] + omitted
}
