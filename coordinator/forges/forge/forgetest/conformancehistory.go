package forgetest

import (
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
)

// checkHistory needs a root commit and its child.
func checkHistory(t *testing.T, f forge.Forge, repo, first, second string) {
	for _, c := range []struct {
		name, base, head string
		want             []string
		incomplete       bool
	}{
		{"range", first, second, []string{second}, false},
		{"no base", "", second, []string{second}, false},
		{"same commit", second, second, nil, false},
		{"older commit", second, first, nil, false},
		{"pruned base", noCommit, second, []string{second}, true},
	} {
		log, err := f.Log(t.Context(), repo, c.base, c.head)
		var got []string
		for _, commit := range log.Commits {
			got = append(got, commit.SHA)
			if commit.Author != "Developer" || commit.Email == "" || commit.Time.IsZero() ||
				commit.Message != "Change files\n\nWith a body." || !slices.Equal(commit.Parents, []string{first}) {
				t.Errorf("%s: got commit %+v", c.name, commit)
			}
		}
		if err != nil || !slices.Equal(got, c.want) || log.Incomplete != c.incomplete {
			t.Errorf("%s: got %v, incomplete %t, %v; want %v, incomplete %t", c.name, got, log.Incomplete, err, c.want, c.incomplete)
		}
	}
	_, err := f.Log(t.Context(), repo, first, noCommit)
	is(t, "log up to a missing commit", err, forge.ErrNotFound)
	_, err = f.Log(t.Context(), repo, "--output=x", second)
	is(t, "log since an option", err, forge.ErrInvalid)
	all, err := f.AllFiles(t.Context(), repo, second)
	if err != nil || all.Incomplete || !slices.Contains(all.Paths, "new/name.go") || slices.Contains(all.Paths, "old/name.go") {
		t.Errorf("all files: got %+v, %v", all, err)
	}
}
