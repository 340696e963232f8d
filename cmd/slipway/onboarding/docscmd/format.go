package docscmd

import (
	"fmt"
	"slices"
	"strings"

	"charm.land/lipgloss/v2"
	"github.com/yuin/goldmark/v2/ast"
	tables "github.com/yuin/goldmark/v2/extension/ast"

	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/shared/onboarding/manual"
)

// SGR codes.
const (
	bold   = "1"
	dim    = "2"
	italic = "3"
	cyan   = "36"
)

type formatter struct {
	page   string
	source []byte
	style  render.Style
	width  int
}

// format lays out a page for a terminal. It wraps everything except code, which must stay fit for copying.
func format(page manual.Page, style render.Style, width int) string {
	f := formatter{page: page.Name, source: []byte(page.Markdown), style: style, width: width}
	return f.blocks(manual.Parse(f.source), "", "")
}

// blocks formats the children of a node. The first line starts with first, and each other line with indent.
func (f formatter) blocks(parent ast.Node, first, indent string) string {
	var parts []string
	for node := range parent.Children() {
		text := f.block(node, first, indent)
		if text != "" {
			parts = append(parts, text)
			first = indent
		}
	}
	return strings.Join(parts, "\n")
}

func (f formatter) block(node ast.Node, first, indent string) string {
	switch n := node.(type) {
	case *ast.Heading:
		return wrap(paint(f.style, bold, strings.Repeat("#", n.Level)+" ")+f.inline(n, bold), first, indent, f.width)
	case *ast.Paragraph:
		return wrap(f.inline(n, ""), first, indent, f.width)
	case *ast.CodeBlock:
		var b strings.Builder
		for line := range strings.Lines(n.Value.Str(f.source)) {
			b.WriteString(strings.TrimRight(indent+"    "+f.style.Paint(cyan, strings.TrimSuffix(line, "\n")), " ") + "\n")
		}
		return b.String()
	case *ast.List:
		return f.list(n, indent)
	case *ast.Blockquote:
		return f.blocks(n, first+"> ", indent+"> ")
	case *tables.Table:
		return f.table(n, indent)
	}
	return "" // an HTML comment or a rule
}

func (f formatter) list(list *ast.List, indent string) string {
	var items []string
	for item := range list.Children() {
		marker := "- "
		if list.IsOrdered() {
			marker = fmt.Sprintf("%d. ", list.Start+len(items))
		}
		items = append(items, f.blocks(item, indent+marker, indent+strings.Repeat(" ", len(marker))))
	}
	if list.IsTight {
		return strings.Join(items, "")
	}
	return strings.Join(items, "\n")
}

// table formats a table as columns if they fit, and else as one record for each row.
func (f formatter) table(table *tables.Table, indent string) string {
	rows := f.rows(table)
	header := rows[0]
	var b strings.Builder
	_ = render.Table(&b, header, rows[1:]) // a Builder never fails
	if len(indent)+lipgloss.Width(b.String()) <= f.width {
		return indent + strings.ReplaceAll(strings.TrimSuffix(b.String(), "\n"), "\n", "\n"+indent) + "\n"
	}

	b.Reset()
	header = slices.Clone(header)
	for i, name := range header {
		if name != "" {
			header[i] += ": "
		}
	}
	for _, row := range rows[1:] {
		b.WriteString(wrap(header[0]+row[0], indent, indent+"  ", f.width))
		for i, cell := range row {
			if i > 0 && cell != "" {
				b.WriteString(wrap(header[i]+cell, indent+"    ", indent+"      ", f.width))
			}
		}
	}
	return b.String()
}

// rows returns the formatted cells below a table or one of its parts, beginning with the header.
func (f formatter) rows(node ast.Node) [][]string {
	var rows [][]string
	var cells []string
	code := ""
	if node.Kind() == tables.KindTableHeader {
		code = dim
	}
	for child := range node.Children() {
		if child.Kind() == tables.KindTableCell {
			cells = append(cells, f.inline(child, code))
		} else {
			rows = append(rows, f.rows(child)...)
		}
	}
	if len(cells) > 0 {
		rows = append(rows, cells)
	}
	return rows
}

// inline formats the text of a node on one line, with the SGR code if there is one.
// A link is followed by its target, in the form that `slipway docs` takes.
func (f formatter) inline(parent ast.Node, code string) string {
	var b strings.Builder
	for node := range parent.Children() {
		switch n := node.(type) {
		case *ast.Text:
			b.WriteString(paint(f.style, code, n.Value.Value(f.source)))
			if n.SoftLineBreak() || n.HardLineBreak() {
				b.WriteString(" ")
			}
		case *ast.CodeSpan:
			text := n.Value.Value(f.source)
			if !f.style {
				text = "`" + text + "`"
			}
			b.WriteString(paint(f.style, cyan, text))
		case *ast.Strong:
			b.WriteString(f.inline(n, bold))
		case *ast.Emphasis:
			b.WriteString(f.inline(n, italic))
		case *ast.Link:
			b.WriteString(f.link(n, code))
		case *ast.Image:
			b.WriteString(paint(f.style, dim, "Image: ") + f.inline(n, dim))
		case *ast.AutoLink:
			b.WriteString(n.Label.Value(f.source))
		case *ast.RawHTML:
			b.WriteString(n.Value.Value(f.source))
		}
	}
	return b.String()
}

func (f formatter) link(link *ast.Link, code string) string {
	text := f.inline(link, code)
	target := manual.Resolve(f.page, link.Destination.Value(f.source))
	if render.Text(text) == target {
		return text
	}
	return text + " " + paint(f.style, dim, "("+target+")")
}

// paint colors each word by itself, because a pager resets the color at the end of a line.
func paint(style render.Style, code, text string) string {
	if code == "" {
		return text
	}
	words := strings.Split(text, " ")
	for i, word := range words {
		words[i] = style.Paint(code, word)
	}
	return strings.Join(words, " ")
}

// wrap breaks text into lines only at spaces. lipgloss.Wrap also breaks at hyphens, and so within flags and the names of pages.
func wrap(text, first, indent string, width int) string {
	var b strings.Builder
	column := 0
	for word := range strings.FieldsSeq(text) {
		size := lipgloss.Width(word)
		switch {
		case column == 0:
			b.WriteString(first)
			column = len(first)
		case column+1+size > width:
			b.WriteString("\n" + indent)
			column = len(indent)
		default:
			b.WriteString(" ")
			column++
		}
		b.WriteString(word)
		column += size
	}
	if column > 0 {
		b.WriteString("\n")
	}
	return b.String()
}
