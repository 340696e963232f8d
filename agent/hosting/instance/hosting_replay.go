package instance

import "time"

// replayFilter finds the lines that Docker sends twice. When a log file is rotated
// while it is followed, the engine can read the new file again from its beginning.
// One filter serves either stdout or stderr, whose times do not decrease.
type replayFilter struct {
	latest    time.Time
	replaying bool
}

// repeats reports whether the line with a time has been read before.
func (f *replayFilter) repeats(at, now time.Time) bool {
	clockWentBack := now.Before(f.latest)
	endsReplay := f.replaying && at.Equal(f.latest)
	f.replaying = !clockWentBack && (at.Before(f.latest) || endsReplay)
	if !f.replaying {
		f.latest = at
	}
	return f.replaying
}
