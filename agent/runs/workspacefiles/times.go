package workspacefiles

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/agent/runs/versionstore"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Cache is a directory cache of the step that may hold outputs of other sources.
type Cache struct {
	Path, Key string
	Dir       string // on the host
}

// Outdate makes the sources newer than the files that caches bring from other runs. Earlier steps have done so for
// the caches that they have passed on.
func (s *Start) Outdate(caches []Cache) {
	for _, c := range caches {
		name := c.Path + "\x00" + c.Key
		if slices.Contains(s.state.Dated, name) {
			continue
		}
		s.state.Dated = append(s.state.Dated, name)
		latest := latestFile(c.Dir)
		if latest > 0 {
			s.state.EarlierCache = c.Path
		}
		if latest < s.oldestTime() {
			continue
		}
		s.dated = c.Path
		s.state.Floor = s.plan.Time.UnixNano()
		if latest >= s.state.Floor {
			s.Renew()
		}
	}
}

// Renew gives all sources the current time, as in a fresh workspace.
func (s *Start) Renew() { s.state.Floor = max(s.state.Floor, time.Now().UnixNano()) }

func (s *Start) oldestTime() int64 {
	oldest := s.state.timeOf(0)
	for i := range s.state.Sources {
		oldest = min(oldest, s.state.timeOf(i))
	}
	return oldest
}

// latestFile returns 0 for a directory without files. One that cannot be read may have files of any time.
func latestFile(dir string) (latest int64) {
	err := filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		info, err := d.Info()
		if err == nil {
			latest = max(latest, info.ModTime().UnixNano())
		}
		return err
	})
	if err != nil {
		return versionstore.Never
	}
	return latest
}

// SetTimes dates the sources that nothing has replaced, and returns their size. It then waits until the host's clock has
// passed the workspace's times: a tool would take an output that it writes before for older than its inputs.
func (s *Start) SetTimes(ctx context.Context, say func(string)) (size int64, err error) {
	scanner := newScanner(s.Dir)
	defer scanner.close()
	var latest int64
	for _, c := range s.ancestors {
		latest = max(latest, c.Result.Latest)
	}
	for i := len(s.state.Sources) - 1; i >= 0; i-- { // a directory may become read-only
		source := &s.state.Sources[i]
		modified := s.state.timeOf(i)
		latest = max(latest, modified)
		st, err := scanner.stat(source.Path)
		source.Replaced = err != nil || identityOf(&st) != source.scanned
		if source.Replaced {
			continue
		}
		changed, ok := s.dirs[source.Path]
		if ok && source.Path != "." && !source.allowsMode(changed.Mode) {
			err = unix.Chmod(filepath.Join(s.Dir, source.Path), changed.Mode&0o7777)
		}
		modified = max(modified, changed.Modified)
		if err == nil && st.Mtim.Nano() != modified {
			err = scanner.setTime(source.Path, modified)
		}
		if err != nil {
			return 0, err
		}
		size += source.Size
	}
	err = awaitClock(ctx, time.Unix(0, latest), say)
	if err != nil {
		return 0, err
	}
	s.state.Since, err = versionstore.Now(s.Copy)
	return size, err
}

func setTimeAt(dir int, name string, modified int64) error {
	times := []unix.Timespec{{Nsec: unix.UTIME_OMIT}, unix.NsecToTimespec(modified)}
	return unix.UtimesNanoAt(dir, name, times, unix.AT_SYMLINK_NOFOLLOW)
}

func setTime(name string, modified int64) error {
	err := setTimeAt(unix.AT_FDCWD, name, modified)
	if err != nil {
		return &os.PathError{Op: "utimes", Path: name, Err: err}
	}
	return nil
}

// clockTick is how far the times of files can lag behind the clock.
const clockTick = 10 * time.Millisecond

// maxClockWait allows for the ticks between the sources.
const maxClockWait = ci.MaxWorkspaceClockWait + time.Second

func awaitClock(ctx context.Context, latest time.Time, say func(string)) error {
	ahead := time.Until(latest)
	if ahead > maxClockWait {
		return fmt.Errorf("this host's clock is %s behind the times of the workspace, so a build could skip changed files; "+
			"synchronize the clocks of the agents and coordinators", ahead.Round(time.Second))
	}
	if ahead > time.Second {
		say(fmt.Sprintf("waiting %s, because this host's clock is behind the times of the workspace", ahead.Round(time.Second)))
	}
	if ahead > -clockTick && !retry.Pause(ctx, ahead+clockTick) {
		return ctx.Err()
	}
	return nil
}
