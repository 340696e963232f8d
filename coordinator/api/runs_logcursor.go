package api

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// logCursor is a position in the log of one of a step's attempts.
//
// Its text is the number of records before it, preceded by as many zeros as the attempt's number:
// "005" follows the fifth record of attempt 2. Released clients
// parse a cursor as a decimal number, so no other form would do.
type logCursor struct {
	attempt int // 0 is the latest
	records int64
	// bare is set if the request names the attempt, and its cursor does not.
	bare bool
}

// parseLogCursor combines the cursor and the attempt of a request.
func parseLogCursor(text string, pinned int32) (logCursor, error) {
	records, err := number(text, "cursor")
	if err != nil {
		return logCursor{}, err
	}
	named := max(0, len(text)-len(strconv.FormatUint(records, 10)))
	if named != 0 && pinned != 0 && named != int(pinned) {
		return logCursor{}, ci.FieldErrorf(ci.Invalid, "cursor", "the cursor belongs to attempt %d, not %d: omit the attempt or the cursor", named, pinned)
	}
	return logCursor{attempt: cmp.Or(named, int(pinned)), records: int64(records), bare: named == 0 && pinned != 0}, nil
}

func (c logCursor) String() string {
	records := strconv.FormatInt(c.records, 10)
	if c.bare {
		return records
	}
	return strings.Repeat("0", c.attempt) + records
}

// abandonedRetry reports whether the step's attempt at index i is an automatic retry that ended in the queue, without a log.
func abandonedRetry(s *ci.StepRun, i int) bool {
	at := s.Attempts[i]
	automatic := i > 0 && s.Attempts[i-1].Generation == at.Generation
	return automatic && !at.Live() && at.Fence == 0
}

// defaultLogAttempt returns the step's latest attempt that is not an abandoned retry, or nil.
func defaultLogAttempt(s *ci.StepRun) *ci.Attempt {
	for i, at := range slices.Backward(s.Attempts) {
		if !abandonedRetry(s, i) {
			return at
		}
	}
	return nil
}

// attemptAfter returns the step's first attempt with a higher number that is not an abandoned retry, or nil.
func attemptAfter(s *ci.StepRun, number int) *ci.Attempt {
	for i, at := range s.Attempts {
		if at.Number > number && !abandonedRetry(s, i) {
			return at
		}
	}
	return nil
}
