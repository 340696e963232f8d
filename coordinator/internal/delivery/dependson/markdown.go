package dependson

import (
	"regexp"
	"strings"

	"github.com/yuin/goldmark/ast"
	"github.com/yuin/goldmark/parser"
	"github.com/yuin/goldmark/text"
	"github.com/yuin/goldmark/util"
)

var htmlComment = regexp.MustCompile(`(?s)<!(?:-?-->|--.*?(?:-->|$))`)

// visibleText returns a description without its fenced code and HTML comments. If one of those
// is never closed, unclosed is the rest of the description, which it hides.
func visibleText(description string) (visible, unclosed string) {
	// Only a block that is never closed reaches the added paragraph.
	source := []byte(description + "\n\nend")
	markdown := parser.NewParser(
		parser.WithBlockParsers(parser.DefaultBlockParsers()...),
		parser.WithInlineParsers(util.Prioritized(parser.NewCodeSpanParser(), 1), util.Prioritized(parser.NewRawHTMLParser(), 2)),
	)
	var b strings.Builder
	copied := 0
	hide := func(start, stop int) {
		start = min(max(start, copied), len(description))
		if stop == len(source) {
			unclosed = description[start:]
		}
		b.WriteString(description[copied:start])
		copied = min(max(start, stop), len(description))
	}
	hideComments := func(start, stop int) {
		for _, at := range htmlComment.FindAllIndex(source[start:stop], -1) {
			hide(start+at[0], start+at[1])
		}
	}
	// The visitor returns no error.
	_ = ast.Walk(markdown.Parse(text.NewReader(source)), func(node ast.Node, entering bool) (ast.WalkStatus, error) {
		if !entering {
			return ast.WalkContinue, nil
		}
		switch n := node.(type) {
		case *ast.FencedCodeBlock:
			hide(extent(n.Lines()))
		case *ast.RawHTML:
			hideComments(extent(n.Segments))
		case *ast.HTMLBlock:
			start, stop := extent(n.Lines())
			hideComments(start, max(stop, n.ClosureLine.Stop))
		}
		return ast.WalkContinue, nil
	})
	return b.String() + description[copied:], unclosed
}

func extent(lines *text.Segments) (start, stop int) {
	if lines.Len() == 0 {
		return 0, 0
	}
	return lines.At(0).Start, lines.At(lines.Len() - 1).Stop
}
