package epochs

import (
	"log/slog"
	"testing"

	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
)

func TestLastNeverDecreases(t *testing.T) {
	t.Parallel()
	h := History{Bucket: objectstoretest.Memory(), Prefix: "c/epochs/", Log: slog.New(slog.DiscardHandler)}
	want := uint64(1)
	for _, epoch := range []uint64{1, 2, 10, 9, 10} {
		h.Record(t.Context(), epoch)
		want = max(want, epoch)
		got, err := h.Last(t.Context())
		if err != nil || got != want {
			t.Errorf("after epoch %d: got %d, %v; want %d", epoch, got, err, want)
		}
	}
}
