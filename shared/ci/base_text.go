package ci

import "strings"

// Cut bounds a text for people, in bytes, and leaves no half of a character.
func Cut(s string, most int) string {
	if len(s) <= most {
		return s
	}
	return strings.ToValidUTF8(s[:most], "")
}
