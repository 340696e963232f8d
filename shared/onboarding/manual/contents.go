package manual

import (
	"strings"

	"github.com/yuin/goldmark/v2/ast"
)

// Group is a heading of the table of contents with its pages.
type Group struct {
	Title string  `json:"title"`
	Pages []Entry `json:"pages"`
}

// Entry is a line of the table of contents.
type Entry struct {
	Name    string `json:"name"`
	Title   string `json:"title"`
	Summary string `json:"summary"` // may be empty
}

// Groups returns the lists of the page Contents, followed by the changelog.
// The title of a nested group starts with that of its parent, as in "Reference: Builds".
func Groups() []Group {
	source, _ := File(Contents + ".md") // it is embedded
	var groups []Group
	var parent, title string
	for node := range Parse(source).Children() {
		switch n := node.(type) {
		case *ast.Heading:
			title = plainText(n, source)
			if n.Level > 2 {
				title = parent + ": " + title
			} else {
				parent = title
			}
		case *ast.List:
			groups = append(groups, Group{Title: title, Pages: entries(n, source)})
		}
	}
	changelog := Entry{Name: Changelog, Title: "Changelog", Summary: "each version's security fixes, upgrade steps and main additions"}
	return append(groups, Group{Title: "Versions", Pages: []Entry{changelog}})
}

// entries reads the items of the form "[TITLE](PAGE): SUMMARY".
func entries(list *ast.List, source []byte) []Entry {
	var all []Entry
	for item := range list.Children() {
		if !item.HasChildren() {
			continue
		}
		link, ok := item.FirstChild().FirstChild().(*ast.Link)
		if !ok {
			continue
		}
		entry := Entry{Name: Resolve(Contents, link.Destination.Value(source)), Title: plainText(link, source)}
		entry.Summary = strings.TrimLeft(strings.TrimPrefix(plainText(item, source), entry.Title), ": ")
		all = append(all, entry)
	}
	return all
}
