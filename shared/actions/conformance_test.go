//go:build e2e

package actions

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/actions/actionsexpr/exprtest"
)

//test:suite actions-proof
func TestConformanceInJobs(t *testing.T) {
	exprtest.Conformance(t, func(_ *testing.T, expression string, contexts object) (string, error) {
		return newScope(contexts).text("${{ " + expression + " }}")
	})
}
