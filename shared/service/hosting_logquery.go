package service

import (
	"cmp"
	"strings"
)

// MaxLogSearch bounds LogQuery.Search in bytes.
const MaxLogSearch = 1024

// SelectsProcess reports whether the query includes the lines of a process or job.
func (q *LogQuery) SelectsProcess(process string) bool {
	return q.Process == "" || q.Process == cmp.Or(process, MainProcess)
}

// Matcher returns the query's filter for lines. It leaves Instance and Tail to the caller.
func (q *LogQuery) Matcher() func(*LogLine) bool {
	search := strings.ToLower(q.Search)
	return func(l *LogLine) bool {
		return l.At.After(q.Since) && (q.Until.IsZero() || !l.At.After(q.Until)) && q.SelectsProcess(l.Process) &&
			(search == "" || strings.Contains(strings.ToLower(l.Text), search))
	}
}
