package ci

import "strings"

// Cut truncates s to at most limit bytes, without splitting a character.
func Cut(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	return strings.ToValidUTF8(s[:limit], "")
}
