package mask

import (
	"bytes"
	"slices"
)

const (
	// wrapWidth is the narrowest line of wrapped base64; tools wrap at 60, 64 or 76 columns.
	// Matching continues across a line break that follows this many base64 characters.
	wrapWidth = 60
	// afterCR is the value of Stream.run between the CR and LF of such a break.
	afterCR = -1
	// cutOff is the length from which the beginning of a secret is masked when the stream
	// ends there, as it does when a step is killed in the middle of a write.
	cutOff = 8
)

// Stream masks text that arrives in pieces. Its output does not depend on where the pieces
// are split: it holds back an ending that may turn out to begin a secret.
type Stream struct {
	x       *index
	text    []byte      // input not yet emitted, without the line breaks of wrapped base64
	hidden  []bool      // for each byte of text
	breaks  []LineBreak // those line breaks, in order
	pattern int         // index of a pattern that begins with text
	begun   int         // length of the longest beginning of a pattern in text
	escape  escapeState // before text
	run     int         // base64 characters at the end of the input
	masking bool        // the output ends with Replacement, apart from escape sequences
	blind   bool        // the beginning of this line is unknown, so its rest may complete a secret
}

// LineBreak is a CR or LF that stands before the byte at an offset.
type LineBreak struct {
	At   int
	Char byte
}

// Stream starts a stream. The Masker must not be nil.
func (m *Masker) Stream() *Stream { return &Stream{x: m.all} }

// Extend continues the stream with a Masker that has all earlier values, and keeps what is held back.
func (s *Stream) Extend(m *Masker) {
	s.x = m.all
	s.mark()
}

// Write appends to out as much of the masked input as is certain.
func (s *Stream) Write(out, input []byte) []byte {
	held := len(s.text)
	for _, c := range input {
		switch {
		case c == '\r' && s.run >= wrapWidth:
			s.breaks, s.run = append(s.breaks, LineBreak{len(s.text), c}), afterCR
			continue
		case c == '\n' && (s.run >= wrapWidth || s.run == afterCR):
			s.breaks, s.run = append(s.breaks, LineBreak{len(s.text), c}), 0
			continue
		case isAlphanumeric(c) || c == '+' || c == '/' || c == '-' || c == '_':
			s.run = max(s.run, 0) + 1
		default:
			s.run = 0
		}
		s.text = append(s.text, c)
	}
	s.hidden = append(s.hidden, make([]bool, len(s.text)-held)...)
	if s.blind {
		end := bytes.IndexByte(s.text, '\n')
		if s.blind = end < 0; s.blind {
			end = len(s.text)
		}
		s.hide(0, end)
	}
	certain := s.mark()
	if s.styled() {
		certain = min(certain, s.markVisible())
	}
	return s.emit(out, certain)
}

// Flush appends what is held back to out, at the end of the input or before a gap in it.
func (s *Stream) Flush(out []byte) []byte {
	if s.begun >= cutOff {
		s.hide(0, len(s.text))
	}
	out = s.emit(out, len(s.text))
	s.run, s.masking = 0, false
	s.escape = inText
	return out
}

// mark hides every match; matches may overlap. It returns the offset of the longest ending of
// text that further input could complete to a match.
func (s *Stream) mark() (certain int) {
	certain, done := len(s.text), 0
	for at := range s.text {
		if !s.x.mayBegin(s.text[at:]) {
			continue
		}
		length, longer := s.x.match(s.text[at:])
		s.hide(max(at, done), at+length)
		done = max(done, at+length)
		if longer >= 0 && at < certain {
			certain, s.pattern = at, longer
		}
	}
	s.begun = len(s.text) - certain
	return certain
}

func (s *Stream) hide(from, to int) {
	for i := from; i < to; i++ {
		s.hidden[i] = true
	}
}

// emit moves the first n bytes of text to out.
func (s *Stream) emit(out []byte, n int) []byte {
	breaks := s.breaks
	styled := s.styled()
	for i := 0; ; i++ {
		for ; len(breaks) > 0 && breaks[0].At == i; breaks = breaks[1:] {
			out, s.masking = append(out, breaks[0].Char), false
		}
		if i == n {
			break
		}
		if !s.hidden[i] {
			out = append(out, s.text[i])
		} else if !s.masking {
			out = append(out, Replacement...)
		}
		visible := !styled || s.escape.advance(s.text[i])
		if visible || s.hidden[i] {
			s.masking = s.hidden[i]
		}
	}
	s.text, s.hidden = slices.Delete(s.text, 0, n), slices.Delete(s.hidden, 0, n)
	s.breaks = append(s.breaks[:0], breaks...)
	for i := range s.breaks {
		s.breaks[i].At -= n
	}
	return out
}

// State is the position of a Stream, fit for storing on disk. It contains no input: what is
// held back is the beginning of a pattern, so it is stored as a reference to that pattern.
type State struct {
	Run     int  `json:",omitempty"`
	Masking bool `json:",omitempty"`
	Blind   bool `json:",omitempty"` // the rest of the line is masked; see Resume
	Escape  int  `json:",omitempty"` // the position in a terminal escape sequence

	Held     int         `json:",omitempty"` // bytes held back
	Pattern  int         `json:",omitempty"` // index of the pattern that begins with them
	Hidden   int         `json:",omitempty"` // how many of the first of them are already masked
	Breaks   []LineBreak `json:",omitempty"`
	Patterns int         `json:",omitempty"` // size of all patterns, to recognize another Masker
}

// State returns the stream's position. No pattern describes held text with escape sequences,
// so a stream that resumes there drops it and masks the rest of its line.
func (s *Stream) State() State {
	if len(s.text) > 0 && s.styled() {
		return State{Masking: s.masking, Blind: true}
	}
	st := State{Run: min(s.run, wrapWidth), Masking: s.masking, Blind: s.blind, Escape: int(s.escape), Held: len(s.text)}
	if st.Held > 0 {
		st.Pattern, st.Patterns, st.Breaks = s.pattern, s.x.size, slices.Clone(s.breaks)
		st.Hidden = slices.Index(append(slices.Clip(s.hidden), false), false)
	}
	return st
}

// Resume continues a stream of a Masker for the same values. If the state is from another
// Masker, as after an upgrade, the bytes that were held back are dropped and the rest of their
// line is masked.
func (m *Masker) Resume(st State) *Stream {
	x := m.all
	s := &Stream{x: x, run: st.Run, masking: st.Masking, blind: st.Blind, escape: escapeState(st.Escape)}
	if st.Held <= 0 {
		return s
	}
	if st.Patterns != x.size || st.Pattern < 0 || st.Pattern >= len(x.patterns) || st.Held > len(x.patterns[st.Pattern]) {
		s.blind = true
		return s
	}
	s.pattern, s.breaks = st.Pattern, slices.Clone(st.Breaks)
	s.text, s.hidden = []byte(x.patterns[st.Pattern][:st.Held]), make([]bool, st.Held)
	s.hide(0, min(st.Hidden, st.Held))
	s.mark()
	return s
}
