package builder

import (
	"context"
	"fmt"
	"io/fs"
	"slices"
	"sync"

	"github.com/tonistiigi/fsutil"

	"github.com/slipway-ci/slipway/shared/forges/lfs"
)

// allowPointersArg is the build argument that turns the error about Git LFS pointers into a warning.
const allowPointersArg = "SLIPWAY_ALLOW_LFS_POINTERS"

// pointerCheck finds Git LFS pointers among the files that BuildKit asks for, which excludes those that
// .dockerignore lists or that no instruction reads.
type pointerCheck struct {
	context  fs.FS
	allowed  bool
	uploaded bool

	mu    sync.Mutex
	found []string // sorted
}

func (c *pointerCheck) add(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	i, known := slices.BinarySearch(c.found, name)
	if !known {
		c.found = slices.Insert(c.found, i, name)
	}
}

// finding describes the pointers found so far and the remedy, or is empty.
func (c *pointerCheck) finding() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.found) == 0 {
		return ""
	}
	return "the build context has " + lfs.Describe(c.found) + "; " + lfs.Remedy(c.uploaded)
}

// err returns an error if the pointers found so far must fail the build.
func (c *pointerCheck) err() error {
	finding := c.finding()
	if finding == "" || c.allowed {
		return nil
	}
	return fmt.Errorf("%s. If the image does not need the content, list the files in .dockerignore or set the build argument %s=1",
		finding, allowPointersArg)
}

// checkedFS is a part of the build context whose transfer fails if the check does.
type checkedFS struct {
	fsutil.FS
	check *pointerCheck
}

// Walk implements fsutil.FS.
func (c checkedFS) Walk(ctx context.Context, target string, visit fs.WalkDirFunc) error {
	err := c.FS.Walk(ctx, target, func(name string, entry fs.DirEntry, err error) error {
		if err == nil && lfs.IsPointer(c.check.context, name, entry) {
			c.check.add(name)
		}
		return visit(name, entry, err)
	})
	if err != nil {
		return err
	}
	return c.check.err()
}
