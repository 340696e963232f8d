package docker_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/docker/docker/api/types/build"

	"github.com/slipway-ci/slipway/agent/runs/runtime/docker"
)

func TestBuildParts(t *testing.T) {
	t.Parallel()
	made := time.Date(2026, 1, 2, 3, 0, 0, 0, time.UTC)
	record := func(id string, size int64, used time.Duration, parents ...string) *build.CacheRecord {
		at := made.Add(used)
		return &build.CacheRecord{ID: id, Parents: parents, Size: size, CreatedAt: made, LastUsedAt: &at}
	}
	never, busy, shared := record("a", 1, 0), record("b", 2, 0), record("c", 4, 0)
	never.LastUsedAt, busy.InUse, shared.Shared = nil, true, true
	old := record("b", 2, time.Hour)
	old.Parent = "a" //nolint:staticcheck // as engines before API 1.42 say it
	for name, tt := range map[string]struct {
		records []*build.CacheRecord
		want    []string // bytes, the last use and the id of each part
	}{
		"nothing":                          {},
		"one build is one part":            {[]*build.CacheRecord{record("a", 1, 100*time.Millisecond), record("b", 2, 900*time.Millisecond)}, []string{"3 900ms 03:00:01"}},
		"two builds":                       {[]*build.CacheRecord{record("a", 1, time.Hour), record("b", 2, time.Second)}, []string{"1 1h0m0s 04:00:01", "2 1s 03:00:02"}},
		"older ones go by the hour":        {[]*build.CacheRecord{record("a", 1, -30*time.Hour), record("b", 2, -29*time.Hour-time.Minute)}, []string{"3 -29h1m0s 22:00:00"}},
		"never used: since it was made":    {[]*build.CacheRecord{never}, []string{"1 0s 03:00:01"}},
		"in use, an image's, empty":        {[]*build.CacheRecord{busy, shared, record("d", 0, 0)}, nil},
		"a layer is used with those on it": {[]*build.CacheRecord{record("a", 1, 0), record("b", 2, time.Minute, "a"), record("c", 4, time.Hour, "b"), record("d", 8, time.Second, "b")}, []string{"7 1h0m0s 04:00:01", "8 1s 03:00:02"}},
		"likewise of an older engine":      {[]*build.CacheRecord{record("a", 1, 0), old}, []string{"3 1h0m0s 04:00:01"}},
	} {
		var got []string
		for _, p := range docker.BuildParts(tt.records, made.Add(2*time.Hour)) {
			end, err := time.Parse(time.RFC3339, p.ID)
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, fmt.Sprintf("%d %s %s", p.Bytes, p.Used.Sub(made), end.Format(time.TimeOnly)))
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}
