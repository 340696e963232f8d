package bucketprobe

import (
	"context"
	"errors"
	"io"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
)

var errDenied = ci.Errorf(ci.Forbidden, "access denied")

type (
	readOnly  struct{ objectstore.Bucket }
	writeOnly struct{ objectstore.Bucket }
	locked    struct{ objectstore.Bucket }
)

func (readOnly) Put(context.Context, string, io.Reader, int64, objectstore.PutOptions) (string, error) {
	return "", errDenied
}

func (writeOnly) Get(context.Context, string, int64, int64) (io.ReadCloser, error) {
	return nil, errDenied
}

func (locked) Delete(context.Context, ...string) error { return errDenied }

func TestRun(t *testing.T) {
	t.Parallel()
	store := objectstoretest.Memory()
	for name, c := range map[string]struct {
		bucket objectstore.Bucket
		want   error
	}{
		"full access": {store, nil},
		"read-only":   {readOnly{store}, errDenied},
		"write-only":  {writeOnly{store}, errDenied},
		"no deletion": {locked{objectstoretest.Memory()}, ErrNotDeleted},
	} {
		err := Run(t.Context(), c.bucket, "")
		if !errors.Is(err, c.want) || len(store.Keys()) > 0 {
			t.Errorf("%s: %v, and %v remain", name, err, store.Keys())
		}
	}
}
