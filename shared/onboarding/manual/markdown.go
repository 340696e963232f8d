package manual

import (
	"bytes"
	"strconv"
	"strings"
	"unicode"

	"github.com/yuin/goldmark/v2/ast"
	"github.com/yuin/goldmark/v2/extension"
	tables "github.com/yuin/goldmark/v2/extension/ast"
	"github.com/yuin/goldmark/v2/parser"
)

// Parse returns the syntax tree of a page. The manual is CommonMark with GitHub's tables.
func Parse(source []byte) ast.Node {
	return parser.New(parser.WithExtensions(extension.NewTableParser())).Parse(source)
}

// section is a heading with the text up to the next heading.
type section struct {
	heading, anchor string
	level           int
	start           int // the offset of the heading's line
	// prose has the paragraphs and table rows as plain text, and code has the code blocks.
	prose, code []string
	// keywords has the terms of a comment "<!-- Keywords: A, B -->".
	keywords []string
	// keys has the names that its tables define: the code in the first column.
	keys []string
}

// sections splits a page at its headings. The result is never empty.
func sections(source []byte) []section {
	var all []section
	repeats := map[string]int{}
	for node := range Parse(source).Children() {
		heading, ok := node.(*ast.Heading)
		if !ok {
			if len(all) > 0 {
				all[len(all)-1].add(node, source)
			}
			continue
		}
		s := section{heading: plainText(heading, source), level: heading.Level}
		s.start = bytes.LastIndexByte(source[:heading.Pos()], '\n') + 1
		slug := slugOf(s.heading)
		s.anchor = slug
		if repeats[slug] > 0 {
			s.anchor += "-" + strconv.Itoa(repeats[slug])
		}
		repeats[slug]++
		all = append(all, s)
	}
	if len(all) == 0 {
		return []section{{}}
	}
	return all
}

func (s *section) add(node ast.Node, source []byte) {
	switch n := node.(type) {
	case *ast.Paragraph:
		s.prose = append(s.prose, plainText(n, source))
	case *tables.TableRow:
		s.prose = append(s.prose, plainText(n, source))
		for part := range n.FirstChild().Children() {
			if _, isCode := part.(*ast.CodeSpan); isCode {
				s.keys = append(s.keys, strings.ToLower(plainText(part, source)))
			}
		}
	case *ast.CodeBlock:
		s.code = append(s.code, n.Value.Str(source))
	case *ast.HTMLBlock:
		list, ok := strings.CutPrefix(n.Value.Str(source), "<!-- Keywords:")
		if ok {
			s.keywords = strings.Split(list, ",")
		}
	default:
		for child := range n.Children() {
			s.add(child, source)
		}
	}
}

// slugOf derives an anchor from a heading as GitHub does. The web UI has the same rule.
func slugOf(heading string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == ' ':
			return '-'
		case isWordRune(r):
			return unicode.ToLower(r)
		}
		return -1
	}, heading)
}

func isWordRune(r rune) bool {
	return unicode.IsLetter(r) || unicode.IsDigit(r) || r == '-' || r == '_'
}

// plainText returns the text of a paragraph, heading or table row, without markup and on one line.
func plainText(node ast.Node, source []byte) string {
	var b strings.Builder
	writePlainText(&b, node, source)
	return strings.TrimSpace(b.String())
}

func writePlainText(b *strings.Builder, node ast.Node, source []byte) {
	switch n := node.(type) {
	case *ast.Text:
		b.WriteString(n.Value.Value(source))
		if n.SoftLineBreak() || n.HardLineBreak() {
			b.WriteString(" ")
		}
	case *ast.CodeSpan:
		b.WriteString(n.Value.Value(source))
	case *tables.TableCell:
		if n.PreviousSibling() != nil && n.HasChildren() {
			b.WriteString(" · ")
		}
	}
	for child := range node.Children() {
		writePlainText(b, child, source)
	}
}
