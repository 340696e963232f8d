package main

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// measuredFigure is a time, a rate or a ratio.
var measuredFigure = regexp.MustCompile(`\d(x|%| ms| s| times| [a-z]+ per second)\b`)

// The README repeats figures only as the first cells of a row in performance.md, so that the two cannot differ.
func TestReadmeFigures(t *testing.T) {
	t.Parallel()
	source := slices.Collect(strings.Lines(repositoryText(t, "docs/reference/performance.md")))
	found := 0
	for line := range strings.Lines(markdownCode.ReplaceAllString(repositoryText(t, "README.md"), "")) {
		if !measuredFigure.MatchString(line) {
			continue
		}
		found++
		row := strings.TrimSpace(line)
		if !strings.HasPrefix(row, "|") || !slices.ContainsFunc(source, func(other string) bool { return strings.HasPrefix(other, row) }) {
			t.Errorf("no row of performance.md starts with the README's line %q", row)
		}
	}
	if found == 0 {
		t.Error("the README has no figures")
	}
}

func TestChangelogSections(t *testing.T) {
	t.Parallel()
	versions := strings.Split(repositoryText(t, "CHANGELOG.md"), "\n## ")[1:]
	for _, section := range versions {
		version, _, _ := strings.Cut(section, "\n")
		for _, heading := range []string{"Security", "Upgrade"} {
			if !strings.Contains(section, "\n### "+heading+"\n") {
				t.Errorf("version %s has no section %s", version, heading)
			}
		}
	}
	if len(versions) == 0 {
		t.Error("the changelog has no versions")
	}
}
