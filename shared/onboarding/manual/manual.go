// Package manual reads and searches the embedded manual, for `slipway docs` and the web UI.
//
// A page's name is its path below the directory docs without ".md", such as "ci/caches". A reference is a name with an
// optional "#ANCHOR". The package does no work until it is called, so it adds nothing to the start of a command.
package manual

import (
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The names of the pages that are in no directory.
const (
	Contents  = "README"
	Changelog = "changelog"
)

// Page is a page of the manual, or one of its sections.
type Page struct {
	// Name is the page's name, with "#ANCHOR" for a section.
	Name     string `json:"name"`
	Title    string `json:"title"`
	Markdown string `json:"markdown"`
}

// Names returns the names of all pages.
func Names() []string {
	files, _ := fs.Glob(slipway.Files, "docs/*/*.md") // the pattern is valid
	names := []string{Contents, Changelog}
	for _, file := range files {
		names = append(names, strings.TrimSuffix(strings.TrimPrefix(file, "docs/"), ".md"))
	}
	return names
}

// Images returns the paths of the pages' images in the manual.
func Images() []string {
	files, _ := fs.Glob(slipway.Files, "docs/images/*") // the pattern is valid
	for i, file := range files {
		files[i] = strings.TrimPrefix(file, "docs/")
	}
	return files
}

// File returns a page's Markdown or an image, by its path in the manual, such as "ci/caches.md".
func File(name string) ([]byte, error) {
	if name != Changelog+".md" {
		return slipway.Files.ReadFile("docs/" + name)
	}
	// In the repository, the changelog is one directory above the manual.
	text, err := slipway.Files.ReadFile("CHANGELOG.md")
	return []byte(strings.ReplaceAll(string(text), "](docs/", "](")), err
}

// split returns the name and the anchor of a reference. It also accepts a link's target and a path in the repository.
func split(reference string) (name, anchor string) {
	name, anchor, _ = strings.Cut(reference, "#")
	name = strings.TrimPrefix(strings.TrimLeft(name, "./"), "docs/")
	name = strings.TrimSuffix(name, ".md")
	if strings.EqualFold(name, Changelog) {
		name = Changelog
	}
	return name, anchor
}

// IsReference reports whether text has the form of a reference, as opposed to a word such as "actions/checkout".
// The page need not exist.
func IsReference(text string) bool {
	name, _ := split(text)
	dir, _, nested := strings.Cut(name, "/")
	return slices.ContainsFunc(Names(), func(page string) bool {
		return page == name || nested && path.Dir(page) == dir
	})
}

// Find returns the page or the section that a reference names. A section includes its subsections.
// The error has the kind ci.NotFound.
func Find(reference string) (Page, error) {
	name, anchor := split(reference)
	source, err := File(name + ".md")
	if err != nil {
		return Page{}, ci.Errorf(ci.NotFound, "the manual has no page %q; `slipway docs` lists the pages", name)
	}
	all := sections(source)
	if anchor == "" {
		return Page{Name: name, Title: all[0].heading, Markdown: string(source)}, nil
	}
	i := slices.IndexFunc(all, func(s section) bool { return s.anchor == anchor })
	if i < 0 {
		return Page{}, ci.Errorf(ci.NotFound, "the page %s has no section %q; `slipway docs %[1]s` prints the whole page", name, anchor)
	}
	end := len(source)
	for _, next := range all[i+1:] {
		if next.level <= all[i].level {
			end = next.start
			break
		}
	}
	text := strings.TrimSpace(string(source[all[i].start:end])) + "\n"
	return Page{Name: name + "#" + anchor, Title: all[i].heading, Markdown: text}, nil
}

// Resolve returns the reference for the target of a link on the named page. It returns a URL unchanged.
func Resolve(page, target string) string {
	if strings.Contains(target, ":") {
		return target
	}
	name, _ := split(page)
	file, anchor, hasAnchor := strings.Cut(target, "#")
	if file != "" {
		name = strings.TrimSuffix(path.Join(path.Dir(name), file), ".md")
	}
	if hasAnchor {
		return name + "#" + anchor
	}
	return name
}
