package manual

import (
	"io/fs"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestFind(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ reference, name, title, has, lacks string }{
		"a page":                   {reference: "ci/caches", name: "ci/caches", title: "Caches"},
		"a path in the repository": {reference: "docs/ci/caches.md", name: "ci/caches", title: "Caches"},
		"a link's target":          {reference: "../ci/caches.md", name: "ci/caches", title: "Caches"},
		"the changelog":            {reference: "CHANGELOG.md", name: "changelog", title: "Changelog", has: "](operate/upgrade.md)", lacks: "](docs/"},
		"a section with comments in its code": {
			reference: "operate/runbooks#rotate-the-ca", name: "operate/runbooks#rotate-the-ca", title: "Rotate the CA", has: "\n# on ci-1\n", lacks: "\n## ",
		},
		"a section with subsections": {
			reference: "reference/cli#slipway-runs", name: "reference/cli#slipway-runs", title: "slipway runs", has: "### `slipway runs ls`", lacks: "\n## ",
		},
		"a repeated heading": {reference: "changelog#upgrade-1", name: "changelog#upgrade-1", title: "Upgrade", lacks: "\n## "},
	} {
		t.Run(name, func(t *testing.T) {
			page, err := Find(tt.reference)
			if err != nil || page.Name != tt.name || page.Title != tt.title || !IsReference(tt.reference) {
				t.Fatalf("got %s with the title %q, %v", page.Name, page.Title, err)
			}
			unwanted := tt.lacks != "" && strings.Contains(page.Markdown, tt.lacks)
			if !strings.HasPrefix(page.Markdown, "#") || !strings.Contains(page.Markdown, tt.has) || unwanted {
				t.Errorf("want %q and no %q in:\n%s", tt.has, tt.lacks, page.Markdown)
			}
		})
	}
}

func TestFindRefusesWhatIsMissing(t *testing.T) {
	t.Parallel()
	for _, reference := range []string{"", "ci", "ci/none", "ci/caches#none", "ci/../../CHANGELOG", "images/run.png"} {
		_, err := Find(reference)
		if ci.KindOf(err) != ci.NotFound {
			t.Errorf("%q: %v", reference, err)
		}
	}
}

func TestWordsAreNoReferences(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"", "ci", "caches", "actions/checkout", "ci#12", "/var/lib"} {
		if IsReference(text) {
			t.Errorf("%q counts as a reference", text)
		}
	}
}

func TestResolve(t *testing.T) {
	t.Parallel()
	for target, want := range map[string]string{
		"files.md":                    "ci/files",
		"../reference/caches.md#keys": "reference/caches#keys",
		"#keys":                       "ci/caches#keys",
		"https://example.com/a.md":    "https://example.com/a.md",
	} {
		got := Resolve("ci/caches#modes", target)
		if got != want {
			t.Errorf("%s: got %s, want %s", target, got, want)
		}
	}
}

// The search and llms.txt know a page only through the table of contents.
func TestEveryPageIsListed(t *testing.T) {
	t.Parallel()
	listed := []string{Contents}
	for _, group := range Groups() {
		for _, entry := range group.Pages {
			listed = append(listed, entry.Name)
		}
	}
	slices.Sort(listed)
	names := slices.Sorted(slices.Values(Names()))
	if !slices.Equal(listed, names) {
		t.Errorf("the table of contents must list each page once:\n%v\nThe pages are:\n%v", listed, names)
	}
	err := fs.WalkDir(slipway.Files, "docs", func(file string, _ fs.DirEntry, err error) error {
		name, _ := split(file)
		if strings.HasSuffix(file, ".md") && !slices.Contains(names, name) {
			t.Errorf("%s has no name: move it to docs/DIRECTORY/PAGE.md", file)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
