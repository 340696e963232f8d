// Package shellword quotes text for POSIX shells.
package shellword

import "strings"

// Quote returns text in single quotes, as one word that the shell does not expand.
func Quote(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }
