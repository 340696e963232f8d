package shardplan

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/runs/testsplit"
)

const (
	// maxNamesBytes bounds an encoded list together with its masked names.
	maxNamesBytes = 3 * testsplit.MaxBytes
	// saveTimeout bounds how long a slow bucket delays a shard.
	saveTimeout = 5 * time.Second
)

// Bucket is the part of the object store that Lists uses.
type Bucket interface {
	Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, error)
	Put(ctx context.Context, key string, r io.Reader, size int64, opt objectstore.PutOptions) (string, error)
}

// Lists keeps the test names of plans beside the files of their runs. They are too large for the replicated state.
type Lists struct {
	Bucket Bucket
	Root   string
}

// storedList has the names in the order of ci.TestSplit.Shards.
type storedList struct {
	Tests  []string `json:"tests"`
	Masked bool     `json:"masked"`
}

// key locates the list of the shard that has fixed a plan. No step's id starts with a tilde.
func (l Lists) key(tenant ci.TenantID, run ci.RunID, by string) string {
	return logpath.Runs(l.Root, tenant) + string(run) + "/~plans/" + by + ".json"
}

// save stores the list of a step's plan, unless the bucket has it.
func (l Lists) save(ctx context.Context, r *ci.Run, step string, req testsplit.Request) error {
	ctx, cancel := context.WithTimeout(ctx, saveTimeout)
	defer cancel()
	_, by := state.SplitOf(r, step)
	key := l.key(r.Tenant, r.ID, by)
	existing, err := l.Bucket.Get(ctx, key, 0, 1)
	if err == nil {
		return existing.Close()
	}
	list := storedList{Masked: req.Masked}
	for i, name := range req.Tests {
		list.Tests = append(list.Tests, cmp.Or(req.Redacted[i], name))
	}
	data, _ := json.Marshal(list) // strings always encode
	_, err = l.Bucket.Put(ctx, key, bytes.NewReader(data), int64(len(data)), objectstore.PutOptions{})
	return err
}

// load returns the list of a step's plan, or nil if it is missing or damaged. That of reused shards is with the run that executed them.
func (l Lists) load(ctx context.Context, r *ci.Run, step string) (*storedList, error) {
	split, by := state.SplitOf(r, step)
	runs := []ci.RunID{r.ID}
	for _, a := range slices.Backward(r.Step(by).Attempts) {
		if a.Reused != nil {
			runs = append(runs, a.Reused.Run)
		}
	}
	for _, run := range runs {
		data, err := l.read(ctx, l.key(r.Tenant, run, by))
		if ci.KindOf(err) == ci.NotFound {
			continue
		}
		if err != nil {
			return nil, ci.Errorf(ci.Unavailable, "cannot read the test names of step %s: %w", step, err)
		}
		var list storedList
		err = json.Unmarshal(data, &list)
		if err == nil && len(list.Tests) == split.Tests {
			return &list, nil
		}
	}
	return nil, nil
}

func (l Lists) read(ctx context.Context, key string) ([]byte, error) {
	body, err := l.Bucket.Get(ctx, key, 0, -1)
	if err != nil {
		return nil, err
	}
	defer func() { _ = body.Close() }()
	return io.ReadAll(io.LimitReader(body, maxNamesBytes))
}
