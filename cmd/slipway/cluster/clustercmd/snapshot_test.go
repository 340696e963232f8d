package clustercmd

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/snapshotfile"
)

func snapshotOf(t *testing.T, cluster, seed string) []byte {
	t.Helper()
	store := state.New()
	err := errors.Join(store.Apply(1, state.Entry{Commands: []state.Command{
		{Actor: ci.System, Op: &state.InitCluster{ID: cluster, Seed: []byte(seed)}},
		{Actor: ci.System, Op: &state.RaiseLevel{Level: 1, Version: "v1"}},
	}})...)
	if err != nil {
		t.Fatal(err)
	}
	var file bytes.Buffer
	err = store.Snapshot().Persist(&file)
	if err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

func TestCheckReplaceable(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		content []byte // nil if there is no file
		refusal string
	}{
		"no file":           {nil, ""},
		"empty file":        {[]byte{}, ""},
		"not a snapshot":    {[]byte("some text that is longer than the header"), ""},
		"the same cluster":  {snapshotOf(t, "own", "seed"), ""},
		"created again":     {snapshotOf(t, "own", "earlier"), "has been created again"},
		"another cluster":   {snapshotOf(t, "other", "seed"), "it is a snapshot of cluster other"},
		"damaged snapshot":  {snapshotOf(t, "other", "seed")[:20], "its cluster is unknown"},
		"of a later format": {[]byte("slipway-state\x02"), "its cluster is unknown"},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "backup")
			if c.content != nil {
				err := os.WriteFile(path, c.content, 0o600)
				if err != nil {
					t.Fatal(err)
				}
			}
			err := checkReplaceable(path, snapshotfile.Identity{ID: "own", Seed: []byte("seed")})
			if c.refusal == "" {
				if err != nil {
					t.Error(err)
				}
				return
			}
			if ci.KindOf(err) != ci.Conflict || !strings.Contains(err.Error(), c.refusal) {
				t.Errorf("got %v, want a conflict with %q", err, c.refusal)
			}
		})
	}
}
