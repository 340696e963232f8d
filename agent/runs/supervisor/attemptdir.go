package supervisor

import (
	"path/filepath"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	attemptsDir = "attempts"
	logDir      = "log" // in an attempt's directory; spools the log until it is uploaded
)

func (s *Supervisor) attemptDir(id ci.AttemptID) string {
	return filepath.Join(s.deps.Dir, attemptsDir, string(id))
}
