package presence

import (
	"bytes"
	"hash/maphash"
	"unicode"
)

// The hashes never leave the process.
var seed = maphash.MakeSeed()

// content counts the hashes of a file's lines.
type content map[uint64]int

// linesOf ignores indentation, and lines of only punctuation, which any change has.
func linesOf(text []byte) content {
	lines := content{}
	for line := range bytes.Lines(text) {
		if bytes.ContainsFunc(line, func(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }) {
			lines[maphash.Bytes(seed, bytes.TrimSpace(line))]++
		}
	}
	return lines
}

// edit is a line that a pull request adds or removes, with the number of its occurrences.
type edit struct {
	line          uint64
	before, after int
}

// filePatch is what a pull request does to one file.
type filePatch struct {
	path  string
	edits []edit
	// whole is set if lines do not show the change, as in a binary or reordered file. The file then counts as one line.
	whole bool
}

func (f filePatch) contentOf(text []byte) content {
	if f.whole {
		return content{maphash.Bytes(seed, text): 1}
	}
	return linesOf(text)
}

func diff(path string, before, after []byte) filePatch {
	f := filePatch{path: path, edits: editsOf(linesOf(before), linesOf(after))}
	f.whole = len(f.edits) == 0 || bytes.IndexByte(after, 0) >= 0
	if f.whole {
		f.edits = editsOf(f.contentOf(before), f.contentOf(after))
	}
	return f
}

// editsOf prefers the lines that only one side has, because unrelated changes also alter the count of a common line.
func editsOf(before, after content) []edit {
	var distinct, common []edit
	for line, n := range after {
		switch before[line] {
		case n:
		case 0:
			distinct = append(distinct, edit{line, 0, n})
		default:
			common = append(common, edit{line, before[line], n})
		}
	}
	for line, n := range before {
		if after[line] == 0 {
			distinct = append(distinct, edit{line, n, 0})
		}
	}
	if len(distinct) > 0 {
		return distinct
	}
	return common
}

// match counts the lines that a pull request adds and removes, and those for which a commit agrees with it.
type match struct{ added, found, removed, gone int }

func (m *match) add(f filePatch, text []byte) {
	now := f.contentOf(text)
	for _, e := range f.edits {
		if e.after > e.before {
			m.added++
			if now[e.line] > e.before {
				m.found++
			}
			continue
		}
		m.removed++
		if now[e.line] < e.before {
			m.gone++
		}
	}
}

func (m match) agreed() int { return m.found + m.gone }

func (m match) all() bool { return m.agreed() > 0 && m.agreed() == m.added+m.removed }

func (m match) none() bool { return m.agreed() == 0 && m.added+m.removed > 0 }

// some reports whether a commit has any line of the pull request. Another edit of a replaced line also removes it, so that does not count.
func (m match) some() bool { return m.found > 0 || (m.added == 0 && m.gone > 0) }

// notable reports whether more lines agree than unrelated changes usually share, such as an import.
func (m match) notable() bool { return m.some() && 5*m.agreed() >= m.added+m.removed }
