package dockerproxy

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

func TestMain(m *testing.M) { needs.NoLeaks(m) }
