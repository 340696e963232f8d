package archive

import (
	"slices"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/internal/actions/jobendpoint"
	"github.com/slipway-ci/slipway/shared/objectstore"
)

func TestUsedCachesStay(t *testing.T) {
	now := time.Now()
	old := now.Add(-8 * 24 * time.Hour)
	due := Policy{}.WithDefaults().caches([]objectstore.Object{
		{Key: "member-a", ModTime: old},
		{Key: "member-a" + jobendpoint.CacheUseSuffix, ModTime: now},
		{Key: "member-b", ModTime: old},
		{Key: "member-b" + jobendpoint.CacheUseSuffix, ModTime: old},
	}, now)
	if slices.Sort(due); !slices.Equal(due, []string{"member-b", "member-b" + jobendpoint.CacheUseSuffix}) {
		t.Errorf("deletes %v", due)
	}
}
