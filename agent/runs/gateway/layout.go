package gateway

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	ownerFile  = "agent"    // contains the path of the agent's data directory
	recordsDir = "attempts" // has one file per attempt directory, with the same name
	// endpointsFile stores the S3 endpoint's addresses, which running steps keep using across gateway
	// restarts.
	endpointsFile = "s3-endpoints.json"
)

// layout locates the home directory of a gateway and the directories of its attempts. The latter are
// recorded in the home, where steps cannot write:
//
//	<runtime>/<8 hex of the data directory and the build>/agent    the owner file
//	                                                     /control.sock
//	                                                     /s3-endpoints.json
//	                                                     /attempts/<8 hex>   one per attempt
//	<runtime>/<8 hex of the attempt>/api.sock                      mounted into the step
//	                                /docker.sock
type layout struct {
	runtime string
	home    string
	owner   string // the agent's data directory
}

// layout returns the directory layout of this build's gateway.
func (c Config) layout() layout {
	return layout{c.RuntimeDir, filepath.Join(c.RuntimeDir, shortHash(c.Dir+"\n"+c.Build)), c.Dir}
}

// findLayouts returns the layouts of all gateways under runtimeDir.
func findLayouts(runtimeDir string) (found []layout) {
	all, _ := os.ReadDir(runtimeDir) // none before the first gateway
	for _, entry := range all {
		home := filepath.Join(runtimeDir, entry.Name())
		info, err := entry.Info()
		if err != nil || !info.IsDir() || info.Mode().Perm() != 0o700 {
			continue // not a gateway home; a step may be able to write here
		}
		if owner, err := os.ReadFile(filepath.Join(home, ownerFile)); err == nil {
			found = append(found, layout{runtimeDir, home, string(owner)})
		}
	}
	return found
}

// open creates the directories. Other gateways and agents read the owner file at any time, so it is replaced atomically.
func (f layout) open() error {
	err := os.MkdirAll(filepath.Join(f.home, recordsDir), 0o700)
	if err == nil {
		err = atomicfile.WriteUnsynced(filepath.Join(f.home, ownerFile), []byte(f.owner), 0o600)
	}
	if err != nil {
		return ci.Errorf(ci.Invalid, "cannot create the gateway's directory: %w", err)
	}
	return nil
}

func (f layout) socket() string { return filepath.Join(f.home, socketName) }

// lockPath returns the gateway's lock file. It is in the agent's data directory, because the home is deleted
// before the gateway exits.
func (f layout) lockPath() string {
	return filepath.Join(f.owner, "gate-"+filepath.Base(f.home)+".lock")
}

// undoPath returns the file of the dockerproxy.UndoLog. It is in the agent's data directory, because images survive a reboot.
func (f layout) undoPath() string {
	return filepath.Join(f.owner, "gate-"+filepath.Base(f.home)+".undo")
}

// endpointsPath returns the file that stores the S3 endpoint's addresses.
func (f layout) endpointsPath() string {
	return filepath.Join(f.home, endpointsFile)
}

func (f layout) recordPath(name string) string { return filepath.Join(f.home, recordsDir, name) }

// addRecord records an attempt's directory before it is created. Only the record's name matters, so it is a
// hard link to the owner file, which is faster than creating and deleting a file for each step.
func (f layout) addRecord(attempt ci.AttemptID) error {
	link := func() error {
		return os.Link(filepath.Join(f.home, ownerFile), f.recordPath(shortHash(string(attempt))))
	}
	err := link()
	if errors.Is(err, fs.ErrNotExist) && ownsDir(f.runtime) { // a /tmp cleaner may have deleted the home
		if err = f.open(); err == nil {
			err = link()
		}
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("cannot record an attempt's sockets: %w", err)
	}
	return nil
}

// hasRecord reports whether the attempt's directory is recorded.
func (f layout) hasRecord(attempt ci.AttemptID) bool {
	return !missing(f.recordPath(shortHash(string(attempt))))
}

// removeAttempt deletes an attempt's directory and then its record.
func (f layout) removeAttempt(name string) error {
	if err := os.RemoveAll(filepath.Join(f.runtime, name)); err != nil {
		return fmt.Errorf("cannot delete an attempt's sockets: %w", err)
	}
	if err := os.Remove(f.recordPath(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("cannot delete the record of an attempt's sockets: %w", err)
	}
	return nil
}

// removeExcept deletes the directories of all attempts but the given ones.
func (f layout) removeExcept(attempts map[ci.AttemptID]bool) error {
	names := map[string]bool{}
	for attempt := range attempts {
		names[shortHash(string(attempt))] = true
	}
	records, err := os.ReadDir(filepath.Join(f.home, recordsDir))
	var errs []error
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		errs = append(errs, fmt.Errorf("cannot read the records of attempts' sockets: %w", err))
	}
	for _, r := range records {
		if !names[r.Name()] {
			errs = append(errs, f.removeAttempt(r.Name()))
		}
	}
	return errors.Join(errs...)
}

// removeHome deletes the gateway's home, unless attempt directories remain.
func (f layout) removeHome() {
	if err := os.Remove(filepath.Join(f.home, recordsDir)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return // the next gateway cleans up
	}
	_ = os.Remove(f.endpointsPath())
	_ = os.Remove(filepath.Join(f.home, ownerFile))
	_ = os.Remove(f.socket()) // left by a killed gateway
	_ = os.Remove(f.home)
	_ = os.Remove(f.runtime) // fails while another agent has sockets there
}

// sweepOrphans removes the files of dead gateways whose agent data directory no longer exists.
func (f layout) sweepOrphans(log *slog.Logger) {
	for _, other := range findLayouts(f.runtime) {
		if other.home == f.home || !missing(other.owner) || isListening(other.socket()) {
			continue
		}
		if err := other.removeExcept(nil); err != nil {
			log.Warn("cannot remove sockets that were left behind", "error", err)
			continue
		}
		other.removeHome()
	}
}

func (f layout) loadEndpoints() (map[string]string, error) {
	addrs := map[string]string{}
	data, err := os.ReadFile(f.endpointsPath())
	if errors.Is(err, fs.ErrNotExist) {
		return addrs, nil
	}
	if err == nil {
		err = json.Unmarshal(data, &addrs)
	}
	return addrs, err
}

func (f layout) saveEndpoints(addrs map[string]string) error {
	err := atomicfile.WriteJSONUnsynced(f.endpointsPath(), addrs, 0o600)
	if err != nil {
		return fmt.Errorf("cannot save the addresses of the S3 endpoint for steps: %w", err)
	}
	return nil
}

// ownsDir reports whether dir exists and belongs to the current user. Any user could have created it under
// /tmp.
func ownsDir(dir string) bool {
	var st unix.Stat_t
	return unix.Lstat(dir, &st) == nil && st.Mode&unix.S_IFMT == unix.S_IFDIR && int(st.Uid) == os.Geteuid()
}
