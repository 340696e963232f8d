package decide_test

import (
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
)

func TestSkipsCI(t *testing.T) {
	t.Parallel()
	for message, want := range map[string]bool{
		"chore(release): 1.2.0 [skip ci]\n\n* fix a bug": true,
		"[CI SKIP] docs":                          true,
		"Docs\r\n\r\n[no ci]\r\n":                 true,
		"Docs\n\n\nskip-checks:true":              true,
		"Skip CI for docs":                        false,
		"Document it\n\nWrite [skip ci] to skip.": false,
		"Feature (#7)\n\n* wip [skip ci]\n* done": false,
		"Feature (#7)\n\n* wip\n\n[skip ci]":      false,
		`Revert "Release 1.2.0 [skip ci]"`:        false,
	} {
		if got := decide.SkipsCI(message); got != want {
			t.Errorf("%q: got %t", message, got)
		}
	}
}
