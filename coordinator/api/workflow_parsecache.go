package api

import (
	"crypto/sha256"
	"sync"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

const (
	maxParsedFiles  = 4096
	maxParsedDetail = 2 << 10 // bytes of a cached file's warnings
)

// parseCache maps a submitted workflow file to the workflow that the state already stores for
// it, so that an unchanged file is parsed once. It holds no workflows of its own.
type parseCache struct {
	mu    sync.Mutex
	files map[fileKey]parsedFile
}

// fileKey includes the tenant, so that timing reveals nothing about another tenant's files.
type fileKey struct {
	tenant     ci.TenantID
	name, text [sha256.Size]byte
}

type parsedFile struct {
	hash     string
	warnings spec.Problems
}

func newFileKey(tenant ci.TenantID, name, text string) fileKey {
	return fileKey{tenant, sha256.Sum256([]byte(name)), sha256.Sum256([]byte(text))}
}

// get returns a file's workflow and warnings, which the caller must not change. The workflow is
// nil if the file is not cached, or the state does not have its workflow.
func (c *parseCache) get(v *state.View, key fileKey) (*ci.Workflow, spec.Problems) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f, ok := c.files[key]
	if !ok {
		return nil, nil
	}
	return v.Workflow(f.hash), f.warnings
}

// put records the result of parsing a file that refers to no other file. The hash must come from
// the parsed workflow, never from a run: a run's workflow grows when a step uploads more steps.
func (c *parseCache) put(key fileKey, w *ci.Workflow, warnings spec.Problems) {
	size := 0
	for _, p := range warnings {
		size += len(p.String())
	}
	hash, err := state.HashWorkflow(w)
	if err != nil || size > maxParsedDetail { // the submission reports the error
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.files == nil || len(c.files) >= maxParsedFiles {
		c.files = map[fileKey]parsedFile{}
	}
	c.files[key] = parsedFile{hash, warnings}
}
