// Package stepinit implements slipway-init, the parent of a step's processes, and the agent's
// interface to it. The init starts the command in a new session, writes its output to a spool file,
// kills leftover processes and records the exit. The agent reads the spool with a Reader, and
// package logship uploads the records.
//
// The init outlives the agent. Apart from the pipes used at the start, the two communicate through
// files in the step's directory, so a restarted agent can adopt the step:
//
//	spec.json   what to run; the agent writes it before the start
//	alive       a FIFO that the init holds open; EOF means that no init is running
//	claim       a hard link to spec.json; its creator decides whether user code runs
//	init.json   the init's PID, start time and boot ID; a second line adds the
//	            command's. The last complete line applies
//	log         the spool (spool.go)
//	log.cut     the offset before which the init discarded output over the size limit
//	log.read    the offset before which the agent has stored and released the output
//	stop.json   the agent's stop request, announced by SIGTERM
//	exit.json   the exit record, renamed into place after the log is complete
//	exit.room   disk space reserved for exit.json
//
// # Process steps
//
// An init runs one step, so no step's data remains in the memory of the next one's parent.
//
//  1. It reads the directory's path from stdin, or exits if the agent is gone.
//  2. It opens alive and claims the step, or exits if the step is already claimed.
//  3. It writes init.json and starts the command. A failure is recorded as 126 or 127.
//  4. It reaps children until the command exits. On SIGTERM or lease expiry it signals
//     the process tree, and kills it after the grace period.
//  5. It runs the after script, if any, and sends leftover processes SIGTERM, then
//     SIGKILL 100 ms later.
//  6. It drains the pipes, writes exit.json and exits, which closes alive.
//
// # Container steps
//
// In a container the init is pid 1 (pid1.go). The engine keeps the exit code, and the kernel kills
// what remains. The init writes log and exit.json to a mounted directory that the step can also
// write, so the agent treats every file there as untrusted.
//
// Both kinds of step may have a lease (lease.go). The agent renews it while it is in contact with a
// coordinator, and the init stops the step when it expires.
package stepinit

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
)

// The files of a step's directory.
const (
	SpecFile  = "spec.json" // holds a Spec
	aliveFile = "alive"
	claimFile = "claim"
	initFile  = "init.json"
	logFile   = "log"
	cutFile   = "log.cut"  // written by the init
	readFile  = "log.read" // written by the agent
	stopFile  = "stop.json"
	exitFile  = "exit.json"
)

// LogPath returns the path of the spool in dir.
func LogPath(dir string) string { return filepath.Join(dir, logFile) }

// Spec is what an init runs.
type Spec struct {
	Argv []string // Argv[0] is looked up in the PATH of Env
	Env  []string // complete
	Dir  string   // working directory
	// EnvFile holds secret variables (WriteEnv), which must not be stored with the spec.
	EnvFile string `json:",omitempty"`
	// Cgroups are the cgroup directories that the command starts in: one per controller for v1, or
	// a single one for v2. The agent creates them.
	Cgroups []string
	Unified bool   // Cgroups is a single v2 directory
	Lease   string // directory of the step's lease; empty without one
}

// Identity identifies an init process. A PID alone is not enough, because PIDs are reused.
type Identity struct {
	Pid   int
	Start uint64 // of the process, in clock ticks since boot
	Boot  string // the kernel's boot id
	// Main is the command's own process, the leader of its session. It is 0
	// until the command has started.
	Main      int
	MainStart uint64
	Before    Used // the init's own usage before the step started
}

// Order is a stop request: the signal to send, and the grace period before SIGKILL.
type Order struct {
	Signal int
	Grace  time.Duration
}

// Exit is the exit record of a step.
type Exit struct {
	Code    int    // 128 + signal when a signal ended the command
	Signal  int    // or 0
	Stopped bool   // a stop request or an external stop signal preceded the exit
	Fenced  bool   // the lease expired
	OOM     bool   // the memory limit of its control group killed something
	Error   string // why the command could not be started
	Lost    int64  // bytes of output that could not be written
	Untold  int64  // the part of Lost that the log does not report, because the disk stayed full
	Log     int64  // length of the log; 0 where there is none
	At      time.Time

	// Total usage of the step's reaped processes (rusage.go).
	CPU                   time.Duration // user and system
	MaxRSS                int64         // bytes; of the largest single process
	ReadBytes, WriteBytes int64         // block device I/O, excluding page cache hits
}

// WriteSpec prepares dir for an init. It is idempotent.
func WriteSpec(dir string, s Spec) error {
	if err := unix.Mkfifo(filepath.Join(dir, aliveFile), 0o600); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("cannot create the FIFO of %s: %w", dir, err)
	}
	return write(dir, SpecFile, s, 0o600)
}

// Claim reports whether the caller is the first to claim the step. Only that caller may run it, or
// decide that it never runs.
func Claim(dir string) (bool, error) {
	claim := filepath.Join(dir, claimFile)
	// A hard link is as exclusive as O_EXCL and cheaper, but not all file systems support it.
	err := os.Link(filepath.Join(dir, SpecFile), claim)
	if err != nil && !errors.Is(err, fs.ErrExist) {
		var f *os.File
		if f, err = os.OpenFile(claim, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600); err == nil {
			err = f.Close()
		}
	}
	if errors.Is(err, fs.ErrExist) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("cannot claim the step in %s: %w", dir, err)
	}
	return true, nil
}

// Claimed reports whether the step was started, or stopped before it started.
func Claimed(dir string) (bool, error) {
	_, err := os.Lstat(filepath.Join(dir, claimFile))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// Ordered reports whether Stop was requested for a started step. That distinguishes it from a
// signal that another process sent to the init.
func Ordered(dir string) bool {
	_, err := os.Lstat(filepath.Join(dir, stopFile))
	return err == nil
}

// ReadExit returns how the step ended; ok is false while there is no record.
func ReadExit(dir string) (e Exit, ok bool, err error) {
	ok, err = readJSON(dir, exitFile, &e)
	return e, ok, err
}

// Ended reports whether the exit record exists, without reading it.
func Ended(dir string) bool {
	_, err := os.Lstat(filepath.Join(dir, exitFile))
	return err == nil
}

// WriteExit records how the step ended.
func WriteExit(dir string, e Exit) error { return writeExit(dir, e, 0o600) }

// ReadIdentity returns the init's identity. ok is false until the init has written it.
func ReadIdentity(dir string) (id Identity, ok bool, err error) {
	b, err := os.ReadFile(filepath.Join(dir, initFile))
	if errors.Is(err, fs.ErrNotExist) {
		return id, false, nil
	}
	if err != nil {
		return id, false, fmt.Errorf("cannot read %s in %s: %w", initFile, dir, err)
	}
	for line := range bytes.Lines(b) {
		var next Identity
		if json.Unmarshal(line, &next) == nil { // else it is being written
			id, ok = next, true
		}
	}
	return id, ok, nil
}

// BootID is the kernel's id of this boot.
func BootID() (string, error) {
	b, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return "", fmt.Errorf("cannot read the boot id: %w", err)
	}
	return strings.TrimSpace(string(b)), nil
}

// writeShared writes a file that all may read.
func writeShared(dir, name string, v any) error { return write(dir, name, v, 0o644) }

func write(dir, name string, v any, mode os.FileMode) error {
	err := atomicfile.WriteJSONUnsynced(filepath.Join(dir, name), v, mode)
	if err != nil {
		return fmt.Errorf("cannot write %s in %s: %w", name, dir, err)
	}
	return nil
}
