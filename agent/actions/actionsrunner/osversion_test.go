package actionsrunner

import (
	"strings"
	"testing"
)

func TestVersionWarning(t *testing.T) {
	ubuntu := []string{"ID=ubuntu", "VERSION_ID=24.04"}
	for name, c := range map[string]struct {
		label     string
		osRelease []string
		want      string
	}{
		"latest is newer":      {"ubuntu-latest", ubuntu, "ubuntu-latest is Ubuntu 26.04 on GitHub, and this image has 24.04"},
		"an older version":     {"ubuntu-22.04-arm", ubuntu, "is Ubuntu 22.04"},
		"the same version":     {"ubuntu-24.04", ubuntu, ""},
		"no version":           {"ubuntu-slim", ubuntu, ""},
		"another distribution": {"ubuntu-latest", []string{"ID=debian", "VERSION_ID=13"}, ""},
	} {
		got := versionWarning([]string{"linux", c.label}, c.osRelease)
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
