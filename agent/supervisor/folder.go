package supervisor

import (
	"path/filepath"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	attemptsDir = "attempts"
	logDir      = "log" // of an attempt's folder: what the bucket does not have yet
)

func (s *Supervisor) attemptDir(id ci.AttemptID) string {
	return filepath.Join(s.deps.Dir, attemptsDir, string(id))
}
