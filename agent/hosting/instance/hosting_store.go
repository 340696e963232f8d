package instance

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/service"
)

// record is what the host knows about an instance. Its field names are a stored format.
type record struct {
	Assignment service.Assignment
	Status     service.Status
	// Secrets are needed to recreate the container and to mask its output. Nil until fetched.
	Secrets map[string][]byte
	// Resolved is the Assignment.Image that ImageID was resolved from.
	Resolved string `json:",omitempty"`
	ImageID  string `json:",omitempty"`
	// Created is set before the container is created, and Started before it first starts.
	Created    bool `json:",omitempty"`
	Started    bool `json:",omitempty"`
	WasHealthy bool `json:",omitempty"`
	// Exited says that Status.ExitCode is the exit code of a job or one-off command.
	Exited bool `json:",omitempty"`
	// Seeding names the volumes that were empty, until they have been filled from the image and given to its user.
	Seeding        []string `json:",omitempty"`
	VolumeWarnings []string `json:",omitempty"`
	// SetAside names the anonymous volumes whose place on the service's volume is free to be overwritten.
	SetAside []string `json:",omitempty"`
	// PasswordChanged says that the variables of a database's container have an earlier password than Secrets.
	PasswordChanged bool `json:",omitempty"`
}

// store keeps the files of hosting. Only the agent's user can read them.
type store struct {
	dir string
	log *slog.Logger
}

// HasInstances reports whether the directory of a Manager has records of instances.
func HasInstances(dir string) bool {
	entries, _ := os.ReadDir(filepath.Join(dir, "instances"))
	return len(entries) > 0
}

func (s *store) exists() bool {
	_, err := os.Stat(s.dir)
	return err == nil
}

// open creates the directories and returns the owner ID that labels the engine's objects.
// The ID belongs to the directory, because an agent that joins again gets a new agent ID.
// It derives from the path, so that the objects are also found after the directory is lost.
func (s *store) open() (owner string, err error) {
	for _, sub := range []string{"instances", "logs"} {
		if err := os.MkdirAll(filepath.Join(s.dir, sub), 0o700); err != nil {
			return "", err
		}
	}
	path := filepath.Join(s.dir, "owner")
	data, err := os.ReadFile(path)
	if !errors.Is(err, fs.ErrNotExist) {
		return strings.TrimSpace(string(data)), err
	}
	owner = shortHash(s.dir)
	return owner, atomicfile.Write(path, []byte(owner+"\n"), 0o600)
}

func shortHash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return fmt.Sprintf("%x", sum[:6])
}

func readJSON(path string, v any) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return json.Unmarshal(data, v)
}

// load reads a file that may be absent.
func (s *store) load(path string, v any) bool {
	err := readJSON(path, v)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.log.Warn("ignoring an unreadable hosting record", "file", path, "error", err)
	}
	return err == nil
}

// files returns the JSON files of a directory whose names have a prefix.
func (s *store) files(sub, prefix string) (paths []string) {
	entries, _ := os.ReadDir(filepath.Join(s.dir, sub))
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), prefix) && strings.HasSuffix(e.Name(), ".json") {
			paths = append(paths, filepath.Join(s.dir, sub, e.Name()))
		}
	}
	return paths
}

func (s *store) routing() (r service.Routing) {
	if !s.load(filepath.Join(s.dir, "routing.json"), &r) {
		return service.Routing{}
	}
	return r
}

func (s *store) saveRouting(r service.Routing) error {
	return atomicfile.WriteJSON(filepath.Join(s.dir, "routing.json"), r, 0o600)
}

func (s *store) records() (all []record) {
	for _, path := range s.files("instances", "") {
		var rec record
		if s.load(path, &rec) && rec.Assignment.ID != "" {
			all = append(all, rec)
		}
	}
	return all
}

func fileName(id service.InstanceID) string { return url.PathEscape(string(id)) + ".json" }

func (s *store) save(rec *record) error {
	if err := atomicfile.WriteJSON(filepath.Join(s.dir, "instances", fileName(rec.Assignment.ID)), rec, 0o600); err != nil {
		return fmt.Errorf("cannot store the instance's record: %w", err)
	}
	return nil
}

func (s *store) remove(id service.InstanceID) {
	if err := os.Remove(filepath.Join(s.dir, "instances", fileName(id))); err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.log.Warn("cannot delete the record of a stopped instance", "instance", id, "error", err)
	}
}

func (s *store) logs() logArchive { return logArchive{filepath.Join(s.dir, "logs")} }
