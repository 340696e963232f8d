package git

import (
	"regexp"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
)

// remoteHelper matches what git treats as "TRANSPORT::ADDRESS".
var remoteHelper = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9+.-]*::`)

func FuzzParseAddress(f *testing.F) {
	for _, seed := range []string{"https://example.com/a.git", "git@example.com:a/b.git", "ssh://git@[::1]:22/a", "/srv/a", "file:///a", "ext::sh", "a::https://b"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, raw string) {
		a, err := parseAddress(raw)
		if err != nil {
			return
		}
		if strings.HasPrefix(raw, "-") || strings.HasPrefix(a.host, "-") || remoteHelper.MatchString(raw) {
			t.Errorf("%q is an option or a command", raw)
		}
		// git reads a local path unless a colon comes before the first slash.
		before, _, _ := strings.Cut(raw, "/")
		if local := !strings.Contains(before, ":") || strings.HasPrefix(raw, "file://"); local != (a.protocol == "file") {
			t.Errorf("%q has protocol %s", raw, a.protocol)
		}
		if !a.contains(a) {
			t.Errorf("%q is not below itself", raw)
		}
	})
}

func FuzzParseOutput(f *testing.F) {
	sha := strings.Repeat("a", 40)
	f.Add("ref: refs/heads/main\tHEAD\n" + sha + "\trefs/tags/v1\n" + sha + "\trefs/tags/v1^{}\n")
	f.Add("100644 blob " + sha + "      12\ta b\x00")
	f.Fuzz(func(t *testing.T, out string) {
		for name, commit := range parseAdvertisement(out).commits {
			if !forge.IsRef(name) || !forge.IsCommit(commit) {
				t.Errorf("ref %q at %q", name, commit)
			}
		}
		for _, b := range parseTree(out) {
			if b.Size < 0 || !forge.IsCommit(b.sha) {
				t.Errorf("blob %+v", b)
			}
		}
	})
}
