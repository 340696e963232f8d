package ci

import (
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// The limits of a Change's texts, in bytes. Every queued run holds them in memory.
const (
	MaxSubject = 160
	MaxAuthor  = 64
	MaxRepo    = 100
)

// Change describes the commit of a run or a release for display. It must never decide access.
// Create it with NewChange.
type Change struct {
	Subject string `json:",omitempty"`
	// Author is the name in the commit, which its creator chooses freely.
	Author string `json:",omitempty"`
	// Title is the title of the pull request, for a run of one.
	Title string `json:",omitempty"`
	// Repo names the repository of an uploaded work tree, whose Source has none.
	Repo string `json:",omitempty"`
	// Verified reports that the server read the texts from the repository. Otherwise a client supplied them.
	Verified bool `json:",omitempty"`
}

// NewChange returns c with each text reduced to one bounded, printable line, or nil if no text remains.
// Subject may be a whole commit message.
func NewChange(c Change) *Change {
	c.Subject, c.Title = firstLine(c.Subject, MaxSubject), firstLine(c.Title, MaxSubject)
	c.Author, c.Repo = firstLine(c.Author, MaxAuthor), firstLine(c.Repo, MaxRepo)
	if c == (Change{Verified: c.Verified}) {
		return nil
	}
	return &c
}

// firstLine returns a copy of the first line that is not blank, in at most limit bytes. It drops
// the characters that could control a terminal or reorder the text around them.
func firstLine(text string, limit int) string {
	const ellipsis = "…"
	var line []byte
	space := false
	for _, r := range text { // an invalid byte becomes U+FFFD
		switch {
		case r == '\n' && len(line) > 0:
			return string(line)
		case unicode.IsSpace(r):
			space = len(line) > 0
		case unicode.IsControl(r), unicode.Is(unicode.Bidi_Control, r), r == '\ufeff':
		default:
			if space {
				line, space = append(line, ' '), false
			}
			if line = utf8.AppendRune(line, r); len(line) > limit {
				return strings.TrimRight(Cut(string(line), limit-len(ellipsis)), " ") + ellipsis
			}
		}
	}
	return string(line)
}

// RepoName returns the short name of the repository of a source and its change, which may be nil:
// "owner/name" for a URL, and the last element of a path. It has no credentials.
func RepoName(src Source, c *Change) string {
	if src.Repo == "" && c != nil {
		return c.Repo
	}
	path, remote := src.Repo, false
	if _, rest, ok := strings.Cut(path, "://"); ok {
		var host string
		host, path, _ = strings.Cut(rest, "/")
		if remote = host != ""; remote {
			path, _, _ = strings.Cut(path, "?")
		}
	} else if host, rest, ok := strings.Cut(path, ":"); ok && !strings.Contains(host, "/") {
		path, remote = rest, true
	}
	path = strings.Trim(strings.TrimSuffix(strings.TrimRight(path, "/"), ".git"), "/")
	start := strings.LastIndexByte(path, '/')
	if remote && start > 0 {
		start = strings.LastIndexByte(path[:start], '/')
	}
	return Cut(path[start+1:], MaxRepo)
}

// RunName returns the name of a numbered run, such as "ci#12", and "" for the number 0.
func RunName(workflow string, number int) string {
	if number == 0 {
		return ""
	}
	return workflow + "#" + strconv.Itoa(number)
}

// ParseRunName is the inverse of RunName.
func ParseRunName(name string) (workflow string, number int, ok bool) {
	at := strings.LastIndexByte(name, '#')
	n, err := strconv.ParseUint(name[at+1:], 10, 31)
	if at <= 0 || err != nil || n == 0 {
		return "", 0, false
	}
	return name[:at], int(n), true
}
