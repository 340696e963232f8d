package logpath

import (
	"fmt"

	"github.com/slipway-ci/slipway/shared/ci"
)

// ServiceLogQuery asks an agent for the output of a running attempt's service, after From lines.
type ServiceLogQuery struct {
	Attempt ci.AttemptID
	Service string
	From    int
}

// ServiceLogPage has the last lines of a service, which has printed Total so far.
type ServiceLogPage struct {
	Lines [][]byte
	Total int
}

const partialSummary = "the last %d of %d log lines"

// ServiceSummary describes the lines in the group of a service.
func ServiceSummary(kept, total int) string {
	switch {
	case kept < total:
		return fmt.Sprintf(partialSummary, kept, total)
	case kept == 1:
		return "1 log line"
	}
	return fmt.Sprintf("%d log lines", kept)
}

// DroppedServiceLines returns how many lines precede those of a group with the given summary.
func DroppedServiceLines(summary string) int {
	var kept, total int
	if _, err := fmt.Sscanf(summary, partialSummary, &kept, &total); err != nil {
		return 0
	}
	return total - kept
}
