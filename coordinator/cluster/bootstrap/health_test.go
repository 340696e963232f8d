package bootstrap

import (
	"context"
	"errors"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

type statResult struct {
	objectstore.Bucket
	err error
}

func (s statResult) Stat(context.Context, string) (objectstore.Object, error) {
	return objectstore.Object{}, s.err
}

var errNoBucket = ci.Errorf(ci.NotFound, "no bucket")

func (s statResult) List(context.Context, string, string) ([]objectstore.Object, error) {
	if errors.Is(s.err, errNoBucket) {
		return nil, s.err
	}
	return nil, nil
}

func TestBucketHealthFollowsOutages(t *testing.T) {
	t.Parallel()
	var h BucketHealth
	down, denied := ci.Errorf(ci.Unavailable, "connection refused"), ci.Errorf(ci.Forbidden, "access denied")
	for _, c := range []struct{ answer, want error }{
		{ci.Errorf(ci.NotFound, "no marker"), nil}, {down, down}, {denied, denied}, {errNoBucket, errNoBucket}, {nil, nil},
	} {
		h.probe(t.Context(), Marker{Bucket: statResult{err: c.answer}})
		if got := h.Problem(); !errors.Is(got, c.want) {
			t.Errorf("after %v: problem %v, want %v", c.answer, got, c.want)
		}
	}
}
