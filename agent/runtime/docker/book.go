package docker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/agent/runtime"
	"github.com/slipway-ci/slipway/shared/atomicfile"
)

// book is our own record of the engine's images: which we pulled, and when a
// step last began or ended with each. The engine keeps none. It also keeps an image from going
// while a step is about to use it:
//
//	free --hold--> held --release--> free        hold waits while it is going
//	free --remove--> going --done--> free | gone  remove refuses while it is held
type book struct {
	path string // empty: it is not kept
	log  *slog.Logger
	now  func() time.Time

	mu      sync.Mutex
	images  map[string]*imageRecord  // by id
	holds   map[string]int           // by id
	going   map[string]chan struct{} // by id, closed when it is over
	changes uint64                   // of going: what was seen before one may be gone
}

// imageRecord is what is known of an image.
type imageRecord struct {
	Seen   time.Time // first
	Used   time.Time // last, by a step; zero: never
	Pulled bool      // by us

	PulledBy     []string `json:",omitempty"` // see pullProof
	NamedBySteps []string `json:",omitempty"` // names that steps gave it through their Docker sockets
	PulledFrom   []string `json:",omitempty"` // repositories; only for the containerd image store
	MirroredTags []string `json:",omitempty"` // tags that the agent added after a pull from the cluster's mirror
}

// saveEach bounds how often the use of one image is written down.
const saveEach = time.Minute

func openBook(path string, log *slog.Logger) *book {
	b := &book{
		path: path, log: log, now: time.Now,
		images: map[string]*imageRecord{}, holds: map[string]int{}, going: map[string]chan struct{}{},
	}
	if path == "" {
		return b
	}
	data, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(data, &b.images)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("cannot read the image usage record; all images count as recently used", "file", path, "error", err)
		b.images = map[string]*imageRecord{}
	}
	return b
}

// version is to be read before an image is looked at, for hold.
func (b *book) version() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.changes
}

// hold keeps an image from being removed until release, and notes its use. False
// means that it may be gone: images were removed since version, so look again.
func (b *book) hold(ctx context.Context, id string, version uint64, pulled bool) (release func(), ok bool, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if going := b.going[id]; going != nil {
		b.mu.Unlock()
		defer b.mu.Lock()
		select {
		case <-going:
			return nil, false, nil
		case <-ctx.Done():
			return nil, false, context.Cause(ctx)
		}
	}
	if b.changes != version {
		return nil, false, nil
	}
	b.holds[id]++
	b.use(id, pulled)
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		if b.holds[id]--; b.holds[id] == 0 {
			delete(b.holds, id)
		}
	}, true, nil
}

// used notes that a step has used the image. Where that is not sure, it counts only for an
// image that steps have used before.
func (b *book) used(id string, sure bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if r := b.images[id]; sure || r != nil && !r.Used.IsZero() {
		b.use(id, false)
	}
}

// pulled reports whether the image was pulled by us.
func (b *book) pulled(id string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	r := b.images[id]
	return r != nil && r.Pulled
}

// use notes that a step uses the image; the caller holds mu.
func (b *book) use(id string, pulled bool) {
	now := b.now()
	r := b.images[id]
	if r == nil {
		r = &imageRecord{Seen: now}
		b.images[id] = r
	}
	news := now.Sub(r.Used) >= saveEach || pulled && !r.Pulled
	r.Pulled = r.Pulled || pulled
	if news {
		r.Used = now
		b.save()
	}
}

// see brings the records up to the images that there were at a time, and returns a copy.
func (b *book) see(ids map[string]bool, listed time.Time) map[string]imageRecord {
	b.mu.Lock()
	defer b.mu.Unlock()
	changed := false
	for id, r := range b.images {
		if !ids[id] && b.holds[id] == 0 && r.Seen.Before(listed) && r.Used.Before(listed) {
			delete(b.images, id)
			changed = true
		}
	}
	out := map[string]imageRecord{}
	for id := range ids {
		if b.images[id] == nil {
			b.images[id] = &imageRecord{Seen: b.now()}
			changed = true
		}
		out[id] = *b.images[id]
	}
	if changed {
		b.save()
	}
	return out
}

// remove calls del unless a step holds the image, and keeps steps from it
// meanwhile.
func (b *book) remove(id string, del func() error) error {
	over := make(chan struct{})
	b.mu.Lock()
	if b.holds[id] > 0 || b.going[id] != nil {
		b.mu.Unlock()
		return runtime.ErrInUse
	}
	b.going[id] = over
	b.changes++
	b.mu.Unlock()
	err := del()
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.going, id)
	b.changes++
	close(over)
	return err
}

// held reports whether a step is about to use the image.
func (b *book) held(id string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.holds[id] > 0
}

// save writes the records; the caller holds mu. Without them the images that were pulled
// are somebody else's, so they are on disk before they take the old ones' place.
func (b *book) save() {
	if b.path == "" {
		return
	}
	data, err := json.Marshal(b.images)
	if err == nil {
		err = atomicfile.Write(b.path, data, 0o600)
	}
	if err != nil {
		b.log.Warn("cannot save the record of the use of images", "error", fmt.Errorf("cannot write %s: %w", b.path, err))
	}
}
