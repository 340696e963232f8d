package archive

import (
	"slices"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

func TestUsedCachesStay(t *testing.T) {
	now := time.Now()
	old := now.Add(-8 * 24 * time.Hour)
	due := Policy{}.WithDefaults().caches([]objectstore.Object{
		{Key: "member-a", ModTime: old},
		{Key: "member-a" + jobendpoint.CacheUseSuffix, ModTime: now},
		{Key: "member-b", ModTime: old},
		{Key: "member-b" + jobendpoint.CacheUseSuffix, ModTime: old},
	}, now, nil)
	if slices.Sort(due); !slices.Equal(due, []string{"member-b", "member-b" + jobendpoint.CacheUseSuffix}) {
		t.Errorf("deletes %v", due)
	}
}

func TestTransfersOfFinishedRunsGoFirst(t *testing.T) {
	now := time.Now()
	old := now.Add(-4 * 24 * time.Hour)
	due := Policy{MaxCacheBytes: 20}.WithDefaults().caches([]objectstore.Object{
		{Key: "cache/untrusted-archive", ModTime: old, Size: 10},
		{Key: "cache/transfers/blocked/member-old", ModTime: old, Size: 10},
		{Key: "cache/transfers/finished/protected-large", ModTime: now, Size: 10},
		{Key: "cache/transfers/finished/protected-old", ModTime: old},
		{Key: "cache/transfers/finished/protected-recent", ModTime: now},
	}, now, func(run ci.RunID) bool { return run == "finished" })
	if !slices.Equal(due, []string{"cache/transfers/finished/protected-large", "cache/transfers/finished/protected-old"}) {
		t.Errorf("deletes %v", due)
	}
}
