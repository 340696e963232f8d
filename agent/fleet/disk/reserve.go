package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/ci"
)

// reserve is a file that only takes room. Once the disk is full it goes, so that
// the agent can write its journal and say what happened; it comes back when
// there is room again.
//
//	held --disk full--> released --room again--> held
type reserve struct {
	path string
	size int64

	mu      sync.Mutex
	held    bool
	givenUp bool // since there was no room, and not back yet
}

// hold makes the file where there is none.
func (r *reserve) hold() (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.held {
		return nil
	}
	f, err := os.OpenFile(r.path, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("cannot create the reserve: %w", err)
	}
	// Truncate first: a larger one of an earlier configuration shrinks.
	err = f.Truncate(r.size)
	if err == nil {
		err = unix.Fallocate(int(f.Fd()), 0, 0, r.size)
	}
	if errors.Is(err, unix.EOPNOTSUPP) {
		_, err = f.WriteAt(make([]byte, r.size), 0)
	}
	if err = errors.Join(err, f.Close()); err != nil {
		_ = os.Remove(r.path) // half of it would only be in the way
		return fmt.Errorf("cannot create the reserve of %s: %w", ci.Size(r.size), err)
	}
	r.held, r.givenUp = true, false
	return nil
}

// release gives the room up and reports whether there was any.
func (r *reserve) release() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	err := os.Remove(r.path)
	had := err == nil || !errors.Is(err, fs.ErrNotExist)
	r.held, r.givenUp = false, r.givenUp || had
	return had
}

func (r *reserve) state() (held, givenUp bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.held, r.givenUp
}
