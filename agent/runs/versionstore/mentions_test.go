package versionstore

import (
	"fmt"
	"slices"
	"testing"
)

func TestCommitFindsWorkspaces(t *testing.T) {
	t.Parallel()
	const own, alias = "/data/jobs/t/ci/test", "/other/jobs/t/ci-2/install"
	for name, c := range map[string]struct {
		script string
		want   []string
	}{
		"no path":            {"echo /data/jobs/t/ci/lint >f", nil},
		"symbolic link":      {"ln -s " + own + "/src l", []string{own}},
		"two in one file":    {"echo " + alias + ":" + own + " >f", []string{own, alias}},
		"across two reads":   {fmt.Sprintf("head -c %d /dev/zero >f; echo %s >>f", ioBuffer-5, alias), []string{alias}},
		"across two files":   {"printf /data/jobs/t >a; printf /ci/test >b", nil},
		"oldest comes first": {"echo " + own + " >a; echo " + alias + " >b; touch -d 2020-01-01 b", []string{alias, own}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newHost(t)
			must(t, h.Checkout(t.Context(), Empty, h.copy))
			h.shell(c.script)
			got, err := h.Commit(t.Context(), Change{Copy: h.copy, Base: Empty, OthersSince: Never, Workspaces: []string{own, alias}})
			must(t, err)
			if !slices.Equal(got.Workspaces, c.want) {
				t.Errorf("found %q, want %q", got.Workspaces, c.want)
			}
		})
	}
}
