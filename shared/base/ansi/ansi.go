// Package ansi finds the escape sequences that terminals obey. A regular expression is too slow for colored logs.
package ansi

// Escape is the first byte of every sequence.
const Escape = '\x1b'

// Len returns the length of the sequence with which text begins, or 0 if there is none. That is a control sequence
// such as a color, an operating system command with its terminator, or else a short escape.
func Len[T string | []byte](text T) int {
	if len(text) < 2 || text[0] != Escape {
		return 0
	}
	switch text[1] {
	case '[':
		end := skip(text, skip(text, 2, '0', '?'), ' ', '/')
		if end < len(text) && text[end] >= '@' && text[end] <= '~' {
			return end + 1
		}
	case ']':
		end := CommandEnd(text)
		if end < len(text) && text[end] == '\a' {
			return end + 1
		}
		if end+1 < len(text) && text[end+1] == '\\' {
			return end + 2
		}
	}
	end := skip(text, 1, ' ', '/')
	if end < len(text) && text[end] >= '0' && text[end] <= '~' {
		return end + 1
	}
	return 0
}

// CommandEnd returns where the operating system command with which text begins ends, before any terminator.
func CommandEnd[T string | []byte](text T) int {
	end := 2
	for end < len(text) && text[end] != '\a' && text[end] != Escape {
		end++
	}
	return end
}

// IsColor reports whether a sequence only sets colors and styles.
func IsColor(sequence string) bool {
	last := len(sequence) - 1
	return last >= 2 && sequence[1] == '[' && sequence[last] == 'm' && skip(sequence, 2, '0', ';') == last
}

// skip returns the first position from i on whose byte is outside a range.
func skip[T string | []byte](text T, i int, low, high byte) int {
	for i < len(text) && text[i] >= low && text[i] <= high {
		i++
	}
	return i
}
