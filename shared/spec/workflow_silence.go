package spec

import (
	"bytes"
	"math"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
)

const ignoreMarker = "slipway-ignore:"

var ignoreComment = lazyregexp.New(`(?:^|\s)#\s*` + ignoreMarker + `\s*(\w+(?:\s*,\s*\w+)*)`)

// silence is the effect of one comment: the warnings with a code are dropped in a range of lines.
type silence struct{ first, last int }

// silences holds those of a file by code.
type silences map[string][]silence

// readSilences finds the comments of the form "# slipway-ignore: CODE, CODE". Above the file's first key,
// one covers the whole file. Elsewhere it covers its own line or the next, and the lines nested below that.
func readSilences(src []byte) silences {
	found := silences{}
	if !bytes.Contains(src, []byte(ignoreMarker)) {
		return found
	}
	type block struct {
		indent, first int
		codes         []string
	}
	var open []block
	closeBlocks := func(indent, last int) {
		for len(open) > 0 && open[len(open)-1].indent >= indent {
			b := open[len(open)-1]
			open = open[:len(open)-1]
			for _, code := range b.codes {
				found[code] = append(found[code], silence{b.first, last})
			}
		}
	}
	var codes []string
	inHeader := true
	for i, line := range strings.Split(strings.TrimPrefix(string(src), "\uFEFF"), "\n") {
		text := strings.TrimSpace(line)
		hasContent := text != "" && text != "---" && !strings.HasPrefix(text, "#")
		if hasContent && inHeader {
			open = append(open, block{codes: codes})
			codes = nil
			inHeader = false
		}
		comment := ignoreComment.FindStringSubmatch(line)
		if comment != nil {
			codes = append(codes, strings.Fields(strings.ReplaceAll(comment[1], ",", " "))...)
		}
		if !hasContent {
			continue
		}
		// The items of a list may start in the column of their key, and still rank below it.
		indent := 2*(len(line)-len(strings.TrimLeft(line, " "))) + 1
		if strings.HasPrefix(text, "-") {
			indent++
		}
		closeBlocks(indent, i)
		open = append(open, block{indent, i + 1, codes})
		codes = nil
	}
	closeBlocks(0, math.MaxInt)
	return found
}

func (s silences) covers(line int, code string) bool {
	return slices.ContainsFunc(s[code], func(r silence) bool { return r.first <= line && line <= r.last })
}

// silenced reports whether a comment silences a warning at a line of this file or an included one.
func (s *source) silenced(line int, code string) bool {
	file, line := s.locate(line)
	if file.silences == nil {
		file.silences = readSilences(file.src)
	}
	return file.silences.covers(line, code)
}

// Silenced reports whether a comment silences the warnings with a code at a node.
func (d *Document) Silenced(n *yaml.Node, code string) bool { return d.p.source.silenced(n.Line, code) }

// Unsilenced drops the warnings about a file that the comments in its text silence. Parsing has already
// dropped its own, so this is for the problems of other checks.
func (ps Problems) Unsilenced(file string, src []byte) Problems {
	all := readSilences(src)
	return slices.DeleteFunc(slices.Clone(ps), func(p Problem) bool {
		return p.Severity == Warning && p.File == file && all.covers(p.Line, p.Code)
	})
}
