package binaries

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"
)

func TestCheck(t *testing.T) {
	for _, c := range []struct{ name, path, system, arch, commit, want string }{
		{"another platform", mainPackage, "linux", "s390x", "abc123", "linux/s390x"},
		{"a leader with changes", mainPackage, "linux", "s390x", "abc123-dirty", "linux/s390x"},
		{"another program", "example.com/tool", "linux", "s390x", "abc123", "not the slipway executable"},
		{"a client", mainPackage, "darwin", "arm64", "abc123", "only on Linux"},
		{"the leader's platform", mainPackage, "linux", runtime.GOARCH, "abc123", "the leader's own binary"},
		{"another version", mainPackage, "linux", "s390x", "def456", "another version"},
	} {
		t.Run(c.name, func(t *testing.T) {
			info := &debug.BuildInfo{Path: c.path, Settings: []debug.BuildSetting{{Key: "GOOS", Value: c.system}, {Key: "GOARCH", Value: c.arch}}}
			got := fmt.Sprint(check(info, []byte("built from abc123"), c.commit))
			if !strings.Contains(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}
