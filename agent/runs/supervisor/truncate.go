package supervisor

import (
	"strings"
	"unicode/utf8"
)

// Messages from steps, engines and tools are sent in Raft log entries and heartbeats, which have size limits
// and require valid UTF-8. Without these limits, an undeliverable message would be retried forever.
const (
	maxMessage = 8 << 10 // of an outcome, in bytes
	maxNote    = 512     // of a progress note, which every heartbeat repeats
)

// truncateText returns text as valid UTF-8 of at most limit bytes.
func truncateText(text string, limit int) string {
	text = strings.ToValidUTF8(text, "?")
	if len(text) <= limit {
		return text
	}
	const ellipsis = "..."
	end := limit - len(ellipsis)
	for !utf8.RuneStart(text[end]) {
		end--
	}
	return text[:end] + ellipsis
}
