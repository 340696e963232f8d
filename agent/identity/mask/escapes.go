package mask

import "bytes"

const (
	esc     = 0x1b
	shiftIn = 0x0f // ends the output of `tput sgr0` for some terminals
	// maxStyled bounds the beginning of a secret that is held back, with the escape sequences in it.
	maxStyled = 64 * maxPattern
)

// escapeState is a position in the grammar of terminal escape sequences. The numbers are stored.
type escapeState int

const (
	inText escapeState = iota
	afterESC
	inIntermediate // as in ESC ( B
	inCSI
	inOSC
	afterSequence
)

// advance consumes a byte, and reports whether a reader of the log sees it. No sequence outlasts its line.
func (e *escapeState) advance(c byte) (visible bool) {
	switch {
	case c == esc:
		*e = afterESC
	case *e == inOSC && c == '\a', *e == afterSequence && c == shiftIn:
		*e = inText
	case *e == inOSC && c != '\n':
	case *e == inText, *e == afterSequence, c < ' ', c > '~':
		*e = inText
		return true
	case *e == afterESC && c == '[':
		*e = inCSI
	case *e == afterESC && c == ']':
		*e = inOSC
	case *e == inCSI && c < '@':
	case c < '0':
		*e = inIntermediate
	default:
		*e = afterSequence
	}
	return false
}

// styled reports whether the text may contain a part of an escape sequence.
func (s *Stream) styled() bool {
	return s.escape != inText || bytes.IndexByte(s.text, esc) >= 0
}

// markVisible is mark for the text without its escape sequences, which a highlighter may put inside
// a secret. It does not replace mark: a secret can also be inside a sequence, as in the URL of a link.
func (s *Stream) markVisible() (certain int) {
	plain := Stream{x: s.x, text: make([]byte, 0, len(s.text))}
	state := s.escape
	for _, c := range s.text {
		if state.advance(c) {
			plain.text = append(plain.text, c)
		}
	}
	plain.hidden = make([]bool, len(plain.text))
	undecided := plain.mark()
	s.begun = max(s.begun, plain.begun)

	certain = len(s.text)
	state = s.escape
	seen := 0
	for at, c := range s.text {
		if !state.advance(c) {
			continue
		}
		s.hidden[at] = s.hidden[at] || plain.hidden[seen]
		if seen == undecided {
			certain = at
		}
		seen++
	}
	if len(s.text)-certain > maxStyled {
		s.hide(certain, len(s.text))
		s.blind = true
		return len(s.text)
	}
	return certain
}
