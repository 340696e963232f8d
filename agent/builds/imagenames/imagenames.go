// Package imagenames stores what image names mean to each attempt of a host, and which images the host holds for
// later steps. The agent writes an attempt's record before its step starts and after its Docker socket has closed.
// In between, only the socket's proxy does.
package imagenames

import (
	"cmp"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/hosting/releaseimage"
	"github.com/slipway-ci/slipway/shared/runs/caches"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
)

// Slipway's own repositories in an engine. Steps do not see them.
const (
	// HoldRepository keeps an image whose name another run may take or remove.
	HoldRepository = "slipway-held"
	// CacheRepository keeps the layers of the images that earlier runs have left in a private engine.
	CacheRepository = "slipway-cache"
)

// Internal reports whether a tag or a digest reference is in one of Slipway's own repositories.
func Internal(name string) bool {
	repository, _, isDigest := strings.Cut(name, "@")
	if !isDigest {
		repository = runimage.Repository(name)
	}
	isOwn := repository == HoldRepository || repository == CacheRepository || repository == releaseimage.Repository
	return isOwn || strings.Contains(repository, "/"+runimage.TransferDir)
}

// ValidID reports whether text has the form of an image ID. A tenant controls what its private engine reports.
func ValidID(text string) bool { return idPattern.MatchString(text) }

var idPattern = lazyregexp.New(`^sha256:[0-9a-f]{64}$`)

// Hex returns an image's ID without its algorithm.
func Hex(id string) string { return strings.TrimPrefix(id, "sha256:") }

// Binding is what a name means to an attempt. Without ID and Lost, its run has removed the name.
type Binding struct {
	ID string `json:",omitempty"` // in the attempt's engine
	// Pulled, Pushed and PushedBefore are those of a ci.ImageResult.
	Pulled, Pushed, PushedBefore string `json:",omitempty"`
	// Lost explains why the attempt lacks the image that an ancestor has left.
	Lost string `json:",omitempty"`
	// Own means that this attempt has set, pushed or removed the name.
	Own bool `json:",omitempty"`
}

// Built reports whether the run has chosen the name's image, as by a build, a tag or a load.
func (b Binding) Built() bool { return b.ID != "" && b.Pulled == "" }

// Published returns the REPOSITORY@DIGEST that the run has last pushed under the name, or "".
func (b Binding) Published() string { return cmp.Or(b.Pushed, b.PushedBefore) }

// Pinned returns the REPOSITORY@DIGEST that a pull of the name must get, or "" if the registry decides. Pulling a name again
// that the run has only pulled, and still has, asks for the registry's newest image.
func (b Binding) Pinned() string {
	if b.ID == "" {
		return cmp.Or(b.Published(), b.Pulled)
	}
	return b.Published()
}

// Removed returns the binding after docker rmi. Its digests stay.
func (b Binding) Removed() Binding {
	return Binding{Pulled: b.Pulled, Pushed: b.Pushed, PushedBefore: b.PushedBefore, Own: true}
}

// Replaced returns the binding after the step has set the name.
func (b Binding) Replaced(next Binding) Binding {
	next.Own = true
	isSame := next.ID != "" && next.ID == b.ID
	isPulledBack := next.Pulled != "" && next.Pulled == b.Published()
	switch {
	case next.Pushed != "":
	case isPulledBack:
		next.Pushed = next.Pulled
	case isSame && b.Pushed != "":
		next.Pushed = b.Pushed
	default:
		next.PushedBefore = b.Published()
	}
	return next
}

// Held is an image that a step of the record's run has left.
type Held struct {
	Step string
	// ID is that of the step's result. Local differs from it after a move between the two image stores of Docker.
	ID, Local string
	Inherited bool `json:",omitempty"`
	Pulled    bool `json:",omitempty"`
	Uploaded  bool `json:",omitempty"`
}

// Record describes one attempt's use of one engine. Fields may only be added.
type Record struct {
	// ID names the file. It is the attempt's ID, with a suffix for the images of the step's own containers.
	ID      string
	Attempt ci.AttemptID
	Tenant  ci.TenantID
	Run     ci.RunID // for a debug run, the original
	Step    string
	// Engine is the name of a private engine, or "" for the host's.
	Engine string `json:",omitempty"`
	// Passive means that the names which the attempt sets are not recorded.
	Passive bool `json:",omitempty"`
	// PushLog is the file in which the builder of such an attempt lists its pushes.
	PushLog string `json:",omitempty"`

	Names map[string]Binding `json:",omitempty"`
	Held  []Held             `json:",omitempty"`
	// Contents describes the images of Names, by ID.
	Contents map[string]Content `json:",omitempty"`
	// Unnamed has the images that the attempt has created without a name.
	Unnamed []string `json:",omitempty"`
	// Notes tell the user what the proxy is waiting for.
	Notes []string `json:",omitempty"`

	// Ended is when the attempt has ended. Results are then what it has left.
	Ended   time.Time        `json:",omitzero"`
	Results []ci.ImageResult `json:",omitempty"`
	// Unused means that the attempt has ended without any image or name, so that its engine has no HoldName of it.
	Unused bool        `json:",omitempty"`
	Need   caches.Need `json:",omitempty"`
	// Finished is when Need has left caches.Pending.
	Finished time.Time `json:",omitzero"`
}

// HoldPrefix begins all of the record's names in HoldRepository.
func (r *Record) HoldPrefix() string { return HoldRepository + ":" + r.ID + "-" }

// HoldName returns the name with which the record keeps an image.
func (r *Record) HoldName(id string) string {
	return r.HoldPrefix() + Hex(id)[:min(len(Hex(id)), 16)]
}

// IsHold reports whether a name is a HoldName of the record.
func (r *Record) IsHold(name string) bool { return strings.HasPrefix(name, r.HoldPrefix()) }

// Needed returns the images in the record's engine that no step may delete, apart from the attempt itself.
func (r *Record) Needed() (ids []string) {
	if r.Need != caches.Pending && r.Need != caches.ForRetry {
		return nil
	}
	for _, h := range r.Held {
		ids = append(ids, h.Local)
	}
	for _, b := range r.Names {
		if b.ID != "" {
			ids = append(ids, b.ID)
		}
	}
	return append(ids, r.Unnamed...)
}

// NamesOf returns the names that mean an image, sorted.
func (r *Record) NamesOf(id string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.Names)), func(name string) bool { return r.Names[name].ID != id })
}

// Inherits reports whether the record holds an image for an ancestor.
func (r *Record) Inherits(id string) bool {
	return slices.ContainsFunc(r.Held, func(h Held) bool { return h.Local == id })
}

// Dir is a directory of records.
type Dir string

const suffix = ".json"

func (d Dir) path(id string) string { return filepath.Join(string(d), id+suffix) }

// Read returns a record, or nil if there is none.
func (d Dir) Read(id string) (*Record, error) {
	data, err := os.ReadFile(d.path(id))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	r := &Record{Names: map[string]Binding{}, Contents: map[string]Content{}}
	err = json.Unmarshal(data, r)
	if err != nil {
		return nil, err
	}
	return r, nil
}

// Write replaces a record. It does not sync, because an attempt does not survive a power loss.
func (d Dir) Write(r *Record) error {
	err := os.MkdirAll(string(d), 0o700)
	if err != nil {
		return err
	}
	data, _ := json.Marshal(r) // plain data
	return atomicfile.WriteUnsynced(d.path(r.ID), data, 0o600)
}

// Remove deletes a record, if it exists.
func (d Dir) Remove(id string) error { return os.RemoveAll(d.path(id)) }

// All returns the records. One that cannot be read, as after a power loss, has only its ID.
func (d Dir) All() (all []*Record) {
	entries, _ := os.ReadDir(string(d)) // it does not exist before the first record
	for _, e := range entries {
		id, isRecord := strings.CutSuffix(e.Name(), suffix)
		if !isRecord {
			continue
		}
		r, err := d.Read(id)
		if err != nil {
			r = &Record{ID: id}
		}
		if r != nil {
			all = append(all, r)
		}
	}
	return all
}
