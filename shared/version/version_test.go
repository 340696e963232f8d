package version

import (
	"os"
	"regexp"
	"runtime/debug"
	"strings"
	"testing"
)

func TestFrom(t *testing.T) {
	t.Parallel()
	vcs := func(version, revision, modified string) *debug.BuildInfo {
		return &debug.BuildInfo{
			Main:     debug.Module{Version: version},
			Settings: []debug.BuildSetting{{Key: "vcs.revision", Value: revision}, {Key: "vcs.modified", Value: modified}},
		}
	}
	for _, c := range []struct {
		name    string
		info    *debug.BuildInfo
		version string
		commit  string
		want    [2]string
	}{
		{"nothing known", &debug.BuildInfo{}, "", "", [2]string{next + "-dev", "unknown"}},
		{"devel", vcs("(devel)", "abc", "false"), "", "", [2]string{next + "-dev", "abc"}},
		{"go install", vcs("v1.0.0", "abc", "true"), "", "", [2]string{"v1.0.0", "abc-dirty"}},
		{"untagged clone", vcs("v0.0.0-20260102030405-0123456789ab+dirty", "abc", "true"), "", "", [2]string{next + "-dev.20260102030405", "abc-dirty"}},
		{"untagged module", &debug.BuildInfo{Main: debug.Module{Version: "v0.4.1-0.20260102030405-0123456789ab"}}, "", "", [2]string{next + "-dev.20260102030405", "0123456789ab"}},
		{"tagged module", &debug.BuildInfo{Main: debug.Module{Version: "v1.0.0-rc.1"}}, "", "", [2]string{"v1.0.0-rc.1", "unknown"}},
		{"linker wins", vcs("v1.0.0", "abc", "true"), "v2.0.0", "def", [2]string{"v2.0.0", "def"}},
	} {
		v, sha := from(c.info, c.version, c.commit)
		if got := [2]string{v, sha}; got != c.want {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}

func TestString(t *testing.T) {
	t.Parallel()
	if s := String(); !strings.HasPrefix(s, Version+" (") || !strings.Contains(s, "go1") {
		t.Errorf("String() = %q", s)
	}
}

func TestNextIsFirstInChangelog(t *testing.T) {
	t.Parallel()
	changelog, err := os.ReadFile("../../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}
	first := string(regexp.MustCompile(`(?m)^## \S+`).Find(changelog))
	if first != "## "+strings.TrimPrefix(next, "v") {
		t.Errorf("next is %s, but the changelog starts with %q", next, first)
	}
}
