package dockerproxy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/client"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/ci"
)

// undoWait bounds one call of Undo.
const undoWait = time.Minute

// UndoLog records what debug runs and tries do to the host's images, and reverts it when they end.
// All proxies of a gateway share one. It is safe for concurrent use.
type UndoLog struct {
	path string
	log  *slog.Logger

	mu      sync.Mutex
	changes []*change // oldest first
	// reverted has the latest changes that were undone, oldest first, and revertedCount counts all of them.
	reverted      []*change
	revertedCount int
}

// change is what one attempt did to a tag. Without a Tag, the attempt has created the image After.
type change struct {
	Attempt ci.AttemptID
	Tag     string
	// Before and After are image IDs, or empty if the tag did not exist.
	Before, After string
	// Open counts the unfinished requests, during which After is unknown.
	Open  int
	Ended bool // the attempt has ended
}

// explains reports whether the change is why its tag has an image.
func (c *change) explains(id string) bool { return c.Open > 0 || c.After == id }

// OpenUndoLog reads the log that an earlier gateway has left at path, if any.
func OpenUndoLog(path string, log *slog.Logger) *UndoLog {
	u := &UndoLog{path: path, log: log}
	data, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(data, &u.changes)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("cannot read which image tags debug runs have changed; they are not restored", "file", path, "error", err)
		u.changes = nil
	}
	return u
}

// save writes the log. The caller holds mu.
func (u *UndoLog) save() {
	var err error
	if len(u.changes) == 0 {
		err = os.RemoveAll(u.path)
	} else {
		data, _ := json.Marshal(u.changes) // strings and numbers always encode
		err = atomicfile.Write(u.path, data, 0o600)
	}
	if err != nil {
		u.log.Warn("cannot save which image tags debug runs have changed", "error", err)
	}
}

// ofTag returns a tag's changes, oldest first. The caller holds mu.
func (u *UndoLog) ofTag(tag string) []*change {
	return slices.DeleteFunc(slices.Clone(u.changes), func(c *change) bool { return c.Tag != tag })
}

// mark identifies the present moment for begin.
func (u *UndoLog) mark() int {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.revertedCount
}

// begin records that an attempt is about to change a tag, which had the image id at some time after mark.
func (u *UndoLog) begin(attempt ci.AttemptID, tag, id string, mark int) *change {
	u.mu.Lock()
	defer u.mu.Unlock()
	defer u.save()
	// The image may have been that of an attempt which has ended since, and must not return.
	for _, c := range u.reverted[max(len(u.reverted)-(u.revertedCount-mark), 0):] {
		if c.Tag == tag && c.explains(id) {
			id = c.Before
		}
	}
	earlier := u.ofTag(tag)
	if len(earlier) > 0 {
		last := earlier[len(earlier)-1]
		if last.Attempt == attempt && last.explains(id) {
			last.Open++
			return last
		}
	}
	c := &change{Attempt: attempt, Tag: tag, Before: id, After: id, Open: 1}
	u.changes = append(u.changes, c)
	return c
}

// finish records the result of the request that began c, and returns the image that it has tagged, or "".
// If the engine does not answer, the change stays open.
func (u *UndoLog) finish(ctx context.Context, api *client.Client, c *change, failed bool) string {
	u.mu.Lock()
	defer u.mu.Unlock()
	defer u.save()
	if failed {
		c.Open--
		return ""
	}
	id, err := tagged(ctx, api, c.Tag)
	if err == nil {
		c.After = id
		c.Open--
	}
	return id
}

// created records a new image of an attempt.
func (u *UndoLog) created(attempt ci.AttemptID, id string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.changes = append(u.changes, &change{Attempt: attempt, After: id})
	u.save()
}

// keep makes a tag's present image the one to restore, because an ordinary step or a registry has set it.
// That may be the very image that a debug run has built.
func (u *UndoLog) keep(ctx context.Context, api *client.Client, tag string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	changes := u.ofTag(tag)
	if len(changes) == 0 {
		return
	}
	id, err := tagged(ctx, api, tag)
	if err != nil {
		return
	}
	for _, c := range changes {
		c.Before = id
	}
	u.save()
}

// Undo reverts the changes of the attempts that have ended, on the engine at host. The next call repeats what fails.
func (u *UndoLog) Undo(ctx context.Context, host string, ended func(ci.AttemptID) bool) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	var due []*change
	for _, c := range slices.Backward(u.changes) {
		c.Ended = c.Ended || ended(c.Attempt)
		if c.Ended {
			due = append(due, c)
		}
	}
	if len(due) == 0 {
		return nil
	}
	defer u.save()
	api, err := newClient(host)
	if err != nil {
		return err
	}
	defer api.Close()
	ctx, cancel := context.WithTimeout(ctx, undoWait)
	defer cancel()
	slices.SortStableFunc(due, func(a, b *change) int { return a.phase() - b.phase() })
	var errs []error
	for _, c := range due {
		err := u.revert(ctx, api, c)
		if err != nil && !errdefs.IsNotFound(err) {
			errs = append(errs, fmt.Errorf("cannot revert image %q (%s): %w", c.Tag, c.After, err))
			continue
		}
		u.changes = slices.DeleteFunc(u.changes, func(other *change) bool { return other == c })
		u.reverted = append(u.reverted[max(len(u.reverted)-maxImages, 0):], c)
		u.revertedCount++
	}
	return errors.Join(errs...)
}

// phase orders an undo. Moved tags return first, because the engine deletes an image together with its last tag.
func (c *change) phase() int {
	switch {
	case c.Before != "":
		return 0
	case c.Tag != "":
		return 1
	}
	return 2
}

// revert undoes one change, unless its tag was set again since. The caller holds mu.
func (u *UndoLog) revert(ctx context.Context, api *client.Client, c *change) error {
	if c.Tag == "" {
		return removeUnnamed(ctx, api, c.After)
	}
	changes := u.ofTag(c.Tag)
	for _, later := range changes[slices.Index(changes, c)+1:] {
		if c.explains(later.Before) { // that debug run must not restore this one's image
			later.Before = c.Before
		}
	}
	id, err := tagged(ctx, api, c.Tag)
	if err != nil || id == c.Before || !c.explains(id) {
		return err
	}
	for _, other := range changes {
		if !other.Ended && other.After == id { // it has built the same image, and reverts the tag when it ends
			return nil
		}
	}
	if c.Before != "" {
		err = api.ImageTag(ctx, c.Before, c.Tag)
		if !errdefs.IsNotFound(err) {
			return err
		}
	}
	_, err = api.ImageRemove(ctx, c.Tag, image.RemoveOptions{Force: true, PruneChildren: true})
	return err
}

// removeUnnamed deletes an image unless a name, a container or another image refers to it.
func removeUnnamed(ctx context.Context, api *client.Client, id string) error {
	found, err := api.ImageInspect(ctx, id)
	if err != nil || len(found.RepoTags) > 0 {
		return err
	}
	_, err = api.ImageRemove(ctx, id, image.RemoveOptions{PruneChildren: true})
	if errdefs.IsConflict(err) {
		return nil
	}
	return err
}

// tagged returns the ID of a tag's image, or "" if there is none.
func tagged(ctx context.Context, api *client.Client, tag string) (string, error) {
	found, err := api.ImageInspect(ctx, tag)
	if errdefs.IsNotFound(err) {
		return "", nil
	}
	return found.ID, err
}
