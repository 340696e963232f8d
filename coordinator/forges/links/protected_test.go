package links

import (
	"strings"
	"testing"
)

func TestCheckProtected(t *testing.T) {
	for pattern, want := range map[string]string{
		"release/*": "", "refs/tags/v[0-9]*": "", "refs/**": "", "refs/*/v1.*": "", "c++/**": "",
		"refs/tags/v[0-9]+": "does not repeat", "^release-.*": "regular expression", "release/": "git allows", "main dev": "git allows",
		"refs/tag/v*": "refs/tags/", "refs/tags": "git allows", "origin/main": "short names", "!main": "not a pattern", "": "not a pattern",
	} {
		if err := checkProtected(pattern); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", pattern, err, want)
		}
	}
}
