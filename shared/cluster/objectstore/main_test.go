package objectstore_test

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/s3dev/s3devtest"
)

func TestMain(m *testing.M) { needs.NoLeaks(m, s3devtest.Leaks()...) }
