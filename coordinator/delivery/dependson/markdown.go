package dependson

import (
	"regexp"
	"strings"

	"github.com/yuin/goldmark/v2/ast"
	"github.com/yuin/goldmark/v2/parser"
	"github.com/yuin/goldmark/v2/text"
	"github.com/yuin/goldmark/v2/util"
)

var htmlComment = regexp.MustCompile(`(?s)<!(?:-?-->|--.*?(?:-->|$))`)

// newParser parses all of CommonMark's blocks, and the only inline elements that decide where a comment is.
func newParser() parser.Parser {
	return parser.New(
		parser.WithDefaultParsers(false),
		parser.WithBlockParsers(
			util.Prioritized(parser.NewSetextHeadingParser(), 1),
			util.Prioritized(parser.NewThematicBreakParser(), 2),
			util.Prioritized(parser.NewListParser(), 3),
			util.Prioritized(parser.NewListItemParser(), 4),
			util.Prioritized(parser.NewCodeBlockParser(), 5),
			util.Prioritized(parser.NewATXHeadingParser(), 6),
			util.Prioritized(parser.NewFencedCodeBlockParser(), 7),
			util.Prioritized(parser.NewBlockquoteParser(), 8),
			util.Prioritized(parser.NewHTMLBlockParser(), 9),
			util.Prioritized(parser.NewParagraphParser(), 10),
		),
		parser.WithInlineParsers(util.Prioritized(parser.NewCodeSpanParser(), 1), util.Prioritized(parser.NewRawHTMLParser(), 2)),
	)
}

// visibleText returns a description without its fenced code and HTML comments. If one of those
// is never closed, unclosed is the rest of the description, which it hides.
func visibleText(description string) (visible, unclosed string) {
	// Only a block that is never closed reaches the added paragraph.
	source := []byte(description + "\n\nend")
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
	_ = ast.Walk(newParser().Parse(source), func(node ast.Node, entering bool) (ast.WalkStatus, error) {
		if !entering {
			return ast.WalkContinue, nil
		}
		switch n := node.(type) {
		case *ast.CodeBlock:
			if n.CodeBlockKind == ast.CodeBlockKindFenced {
				hide(extent(n.Value))
			}
		case *ast.RawHTML:
			lines := n.Value.Indices()
			if len(lines) > 0 {
				hideComments(lines[0].Start, lines[len(lines)-1].Stop)
			}
		case *ast.HTMLBlock:
			hideComments(extent(n.Value))
		}
		return ast.WalkContinue, nil
	})
	return b.String() + description[copied:], unclosed
}

func extent(block text.Lines) (start, stop int) {
	lines := block.Segments()
	if len(lines) == 0 {
		return 0, 0
	}
	return lines[0].Start, lines[len(lines)-1].Stop
}
