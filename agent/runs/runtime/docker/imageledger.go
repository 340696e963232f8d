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

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/base/atomicfile"
)

// imageLedger records which images the agent pulled, and when a step last started or finished with
// each. The engine does not track that. The ledger also keeps disk clean-up from removing an image
// that a step is about to use:
//
//	free --hold--> held --release--> free            hold waits during a removal
//	free --remove--> removing --done--> free or gone  remove fails while held
type imageLedger struct {
	path string // empty disables persistence
	log  *slog.Logger
	now  func() time.Time

	mu       sync.Mutex
	images   map[string]*imageRecord  // by id
	holds    map[string]int           // by id
	removing map[string]chan struct{} // by id; closed when the removal ends
	changes  uint64                   // counts starts and ends of removals; see version
}

// imageRecord is the ledger's entry for one image. It is stored as JSON.
type imageRecord struct {
	Seen   time.Time // when it was first seen
	Used   time.Time // last use by a step; zero if never
	Pulled bool      // the agent pulled it

	PulledBy     []string `json:",omitempty"` // see pullProof
	NamedBySteps []string `json:",omitempty"` // names that steps gave it through their Docker sockets
	PulledFrom   []string `json:",omitempty"` // repositories; only for the containerd image store
	MirroredTags []string `json:",omitempty"` // tags that the agent added after a pull from the cluster's mirror
}

// saveInterval limits how often the last use of one image is saved.
const saveInterval = time.Minute

func openImageLedger(path string, log *slog.Logger) *imageLedger {
	b := &imageLedger{
		path: path, log: log, now: time.Now,
		images: map[string]*imageRecord{}, holds: map[string]int{}, removing: map[string]chan struct{}{},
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

// version returns the value to pass to hold. Read it before inspecting the image.
func (b *imageLedger) version() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.changes
}

// hold protects an image from removal until release, and records its use. If a removal has run
// since version was read, ok is false and the caller must inspect the image again.
func (b *imageLedger) hold(ctx context.Context, id string, version uint64, pulled bool) (release func(), ok bool, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if removing := b.removing[id]; removing != nil {
		b.mu.Unlock()
		defer b.mu.Lock()
		select {
		case <-removing:
			return nil, false, nil
		case <-ctx.Done():
			return nil, false, context.Cause(ctx)
		}
	}
	if b.changes != version {
		return nil, false, nil
	}
	b.holds[id]++
	b.noteUseLocked(id, pulled)
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		if b.holds[id]--; b.holds[id] == 0 {
			delete(b.holds, id)
		}
	}, true, nil
}

// noteUse records that a step has used the image. An uncertain use counts only for an image that
// steps have used before.
func (b *imageLedger) noteUse(id string, certain bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if r := b.images[id]; certain || r != nil && !r.Used.IsZero() {
		b.noteUseLocked(id, false)
	}
}

// pulled reports whether the agent pulled the image.
func (b *imageLedger) pulled(id string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	r := b.images[id]
	return r != nil && r.Pulled
}

// noteUseLocked records that a step uses the image. The caller holds mu.
func (b *imageLedger) noteUseLocked(id string, pulled bool) {
	now := b.now()
	r := b.images[id]
	if r == nil {
		r = &imageRecord{Seen: now}
		b.images[id] = r
	}
	needsSave := now.Sub(r.Used) >= saveInterval || pulled && !r.Pulled
	r.Pulled = r.Pulled || pulled
	if needsSave {
		r.Used = now
		b.save()
	}
}

// reconcile updates the records to match the images that existed at the time listed, and returns a copy.
func (b *imageLedger) reconcile(ids map[string]bool, listed time.Time) map[string]imageRecord {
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

// remove calls del, and blocks hold until it returns. It returns runtime.ErrInUse if the image is
// held or already being removed.
func (b *imageLedger) remove(id string, del func() error) error {
	done := make(chan struct{})
	b.mu.Lock()
	if b.holds[id] > 0 || b.removing[id] != nil {
		b.mu.Unlock()
		return runtime.ErrInUse
	}
	b.removing[id] = done
	b.changes++
	b.mu.Unlock()
	err := del()
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.removing, id)
	b.changes++
	close(done)
	return err
}

// held reports whether a step is about to use the image.
func (b *imageLedger) held(id string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.holds[id] > 0
}

// save replaces the file atomically and durably: if the records were lost, images that the agent
// pulled would count as the operator's. The caller holds mu.
func (b *imageLedger) save() {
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
