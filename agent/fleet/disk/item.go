// Package disk keeps an agent's disks from running full: it knows what takes
// room, throws away what was not used for longest, refuses new steps while there
// is still room for those that run, and holds a reserve for the agent itself.
// DESIGN.md tells the rules.
package disk

import (
	"context"
	"errors"
	"time"
)

// Kind is what a thing on disk is.
type Kind string

// The kinds, in the order in which they go; from Image on, they go together,
// what was not used for longest first.
const (
	Leftover   Kind = "leftover"    // of attempts and of deletions that were cut short
	Dangling   Kind = "dangling"    // images without a name
	BuildCache Kind = "build-cache" // of the Docker engine
	Image      Kind = "image"
	Cache      Kind = "cache"     // volumes of steps
	Mirror     Kind = "mirror"    // bare repositories, and archives of work trees
	Engine     Kind = "engine"    // the images and build cache of a private engine
	Workspace  Kind = "workspace" // of attempts; never goes while one is known
	Log        Kind = "log"       // spools of attempts; likewise
)

// Kinds lists every kind, in the order in which they go.
var Kinds = []Kind{Leftover, Dangling, BuildCache, Image, Cache, Mirror, Engine, Workspace, Log}

// turn is when a kind's things go; kinds of one turn go by their last use.
func (k Kind) turn() int {
	switch k {
	case Leftover:
		return 0
	case Dangling:
		return 1
	case BuildCache:
		return 2
	default:
		return 3
	}
}

// Item is one thing on disk.
type Item struct {
	Kind  Kind
	Name  string // for people
	ID    string // for its owner
	Place string // the Place that it lies in
	Bytes int64
	Used  time.Time // last
	InUse bool      // by an attempt, or kept by what it belongs to
	// Foreign is what the agent did not make and is not configured to delete.
	Foreign bool
	// Only is what may be nowhere else: it stays for a week after its last use, unless
	// a disk is at its hard mark.
	Only bool
	// Spare marks a part of the item with the same ID that the host can recreate. It goes together with dangling images.
	Spare bool

	owner Owner
}

func (i Item) turn() int {
	if i.Spare {
		return Dangling.turn()
	}
	return i.Kind.turn()
}

// ErrInUse is an owner's word that an item came into use meanwhile.
var ErrInUse = errors.New("it is now in use")

// Owner owns things on disk. Evict takes its own lock: an item that came into
// use since Items is left alone, with ErrInUse.
type Owner interface {
	Items(ctx context.Context) ([]Item, error)
	Evict(ctx context.Context, i Item) error
}
