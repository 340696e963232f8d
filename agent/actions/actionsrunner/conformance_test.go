//go:build e2e

package actionsrunner

import (
	"fmt"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/actions/actionsexpr/exprtest"
)

//test:suite actions-proof
func TestConformanceInSteps(t *testing.T) {
	exprtest.Conformance(t, func(t *testing.T, expression string, contexts object) (string, error) {
		body := fmt.Sprintf(`steps: [{ env: { V: %q }, run: 'printf %%s "$V" >../../value' }]`, "=${{ "+expression+" }}")
		r := (&trial{contexts: contexts}).run(t, body)
		return strings.TrimPrefix(r.file("value"), "="), r.err
	})
}
