package runtime

import (
	"context"
	"errors"
	"time"
)

// Reclaimer is a Runtime that keeps things between steps which may go when room
// is needed.
type Reclaimer interface {
	// Usage lists what takes room. What cannot be looked at is in the error, beside
	// the rest.
	Usage(ctx context.Context) ([]Kept, error)
	// Reclaim deletes one of them, unless it came into use: then ErrInUse.
	Reclaim(ctx context.Context, k Kept) error
}

// ErrInUse says that a step uses, or is about to use, what should go.
var ErrInUse = errors.New("a step uses it")

// KeptKind is what a kept thing is.
type KeptKind string

// The kinds.
const (
	KeptImage    KeptKind = "image"
	KeptDangling KeptKind = "dangling"    // an image without a name
	KeptBuild    KeptKind = "build-cache" // what builds left
)

// Kept is one thing that a runtime keeps.
type Kept struct {
	Kind  KeptKind
	ID    string
	Name  string // for people
	Bytes int64
	Used  time.Time // by our own record; where there is none, since we know of it
	InUse bool
	// Foreign is what is not the agent's to delete, as it is configured.
	Foreign bool
	// Only is what may be nowhere else: the agent did not fetch it.
	Only bool
}
