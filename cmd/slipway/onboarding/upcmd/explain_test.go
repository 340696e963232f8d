package upcmd

import (
	"errors"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestOnlyAMissingSecretGetsTheSetUpHint(t *testing.T) {
	t.Parallel()
	p := &plan{setUp: []string{"create KEY"}}
	for err, want := range map[error]bool{
		ci.FieldErrorf(ci.NotFound, ci.FieldSecret, "cannot deploy"): true,
		errors.New("the application printed: slipway secret set"):    false,
	} {
		got := p.explain(err)
		if strings.HasSuffix(got.Error(), "hint: create KEY") != want {
			t.Errorf("got %q, want the hint: %t", got, want)
		}
	}
}
