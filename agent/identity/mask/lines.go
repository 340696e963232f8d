package mask

import (
	"bytes"
	"slices"
)

// Lines masks the lines of one stream for a reader that cannot wait for the next line. Unlike
// Masker.String on each line, it finds a secret in base64 that is wrapped over several.
type Lines struct {
	stream *Stream // nil masks nothing
}

// Lines starts a sequence of lines. The Masker may be nil.
func (m *Masker) Lines() *Lines {
	if m == nil {
		return &Lines{}
	}
	return &Lines{m.Stream()}
}

// Mask masks the next line, which contains no line feed. If wrapped base64 ends in what may be the
// beginning of a secret, that ending is masked too.
func (l *Lines) Mask(line string) string {
	s := l.stream
	if s == nil {
		return line
	}
	out := s.Write(nil, []byte(line+"\n"))
	if len(s.text) > 0 {
		rest := *s
		rest.text, rest.hidden, rest.breaks = slices.Clone(s.text), slices.Clone(s.hidden), slices.Clone(s.breaks)
		if len(rest.text) >= minDerived {
			rest.hide(0, len(rest.text))
		}
		out = rest.emit(out, len(rest.text))
	}
	// The output begins with the held end of earlier lines, which the caller already has.
	out = out[:len(out)-1]
	return string(out[bytes.LastIndexByte(out, '\n')+1:])
}
