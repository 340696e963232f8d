package logpath

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// The agent appends the logs of a step's services to the attempt's log, one collapsible group
// for each service. They are System records, which a step cannot forge:
//
//	::group::service db: 2 log lines
//	service db | starting
//	service db | ready
//	::endgroup::
const (
	// MaxServiceLines is how many lines are kept of all services of an attempt together.
	MaxServiceLines = 1500
	// ServiceGroupEnd closes the group of a service.
	ServiceGroupEnd = "::endgroup::"

	groupStart       = "::group::"
	servicePrefix    = "service "
	serviceSeparator = " | "
)

// ServiceGroupStart returns the line that opens the group of a service.
func ServiceGroupStart(id, summary string) string {
	return fmt.Sprintf("%s%s%s: %s", groupStart, servicePrefix, id, summary)
}

// ServiceLine returns a line of a service as the attempt's log stores it.
func ServiceLine(id, text string) string { return servicePrefix + id + serviceSeparator + text }

// CutServiceGroupStart is the inverse of ServiceGroupStart.
func CutServiceGroupStart(data []byte) (id, summary string, ok bool) {
	rest, ok := bytes.CutPrefix(data, []byte(groupStart+servicePrefix))
	if !ok {
		return "", "", false
	}
	name, text, ok := bytes.Cut(rest, []byte(": "))
	return string(name), string(text), ok
}

// CutServiceLine is the inverse of ServiceLine.
func CutServiceLine(data []byte) (id string, text []byte, ok bool) {
	rest, ok := bytes.CutPrefix(data, []byte(servicePrefix))
	name, text, cut := bytes.Cut(rest, []byte(serviceSeparator))
	if !ok || !cut || bytes.ContainsAny(name, " :") {
		return "", nil, false
	}
	return string(name), text, true
}

// InServiceGroup reports whether the data of a System record is a line of a service or the
// end of its group.
func InServiceGroup(data []byte) bool {
	_, _, ok := CutServiceLine(data)
	return ok || string(data) == ServiceGroupEnd
}

// TailWithoutServices returns the last n records of a log that are not hidden. tail reads the
// end of the log, and hidden applies InServiceGroup to a record.
func TailWithoutServices[R any](n int, tail func(n int) ([]R, error), hidden func(R) bool) ([]R, error) {
	records, err := tail(n)
	if err != nil || !slices.ContainsFunc(records, hidden) {
		return records, err
	}
	records, err = tail(n + MaxServiceLines + ci.MaxStepServices)
	records = slices.DeleteFunc(records, hidden)
	return records[max(0, len(records)-n):], err
}
