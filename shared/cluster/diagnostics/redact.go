package diagnostics

import (
	"cmp"
	"net/url"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
)

// omitted stands for each value that a report leaves out.
const omitted = "[omitted]"

const (
	// Shorter secrets, and shorter words of one, would match ordinary text.
	minSecret     = 4
	minSecretWord = 8
)

var (
	// A quotation may lack its end, because long values are cut.
	quotation = lazyregexp.New(`"(?:[^"\\]|\\.)*"?`)
	address   = lazyregexp.New(`[A-Za-z][A-Za-z0-9+.-]*://\S*[^\s":,;)]`)
	login     = lazyregexp.New(`[^\s"]+:[^\s"]+@`)
	// The cluster's IDs have 26 characters, and its tokens more than 32. Hexadecimal words are the arguments in a stack.
	random        = lazyregexp.New(`[A-Za-z0-9_+-]{32,}|\b0x[0-9a-f]+`)
	commandOutput = lazyregexp.New(`(?s)(health_command (?:failed \([^)]*\)|timed out after \S+|was stopped)): .*`)
	driverOutput  = lazyregexp.New("(?s)(`[^`]+` (?:failed: exit status \\d+|failed|did not finish in time|cannot be executed)): .*")
)

// Redact removes from a message what may be a secret or a user's data: all of a URL but its scheme and host, quoted
// values, long random words, and the output of the health command and of scaling drivers.
func Redact(text string) string {
	text = commandOutput.ReplaceAllString(text, "$1: "+omitted)
	text = driverOutput.ReplaceAllString(text, "$1: "+omitted)
	text = quotation.ReplaceAllStringFunc(text, func(quoted string) string {
		inner := strings.Trim(quoted, `"`)
		if string(address.Find([]byte(inner))) == inner { // Go's HTTP client quotes its URL
			return quoted
		}
		return omitted
	})
	text = address.ReplaceAllStringFunc(text, origin)
	text = login.ReplaceAllString(text, omitted+"@")
	return random.ReplaceAllString(text, omitted)
}

// origin returns the scheme and host of a URL. The path is the credential of many webhooks.
func origin(address string) string {
	scheme, rest, _ := strings.Cut(address, "://")
	end := strings.IndexAny(rest+"/", "/?#")
	// After an unescaped slash in a password, the start of that password would pass for the host.
	if strings.Contains(rest[end:], "@") {
		return scheme + "://" + omitted
	}
	host := rest[strings.LastIndexByte(rest, '@')+1 : end]
	_, err := url.Parse("//" + host)
	if err != nil {
		return scheme + "://" + omitted
	}
	if len(rest) > end+1 {
		return scheme + "://" + host + "/" + omitted
	}
	return scheme + "://" + host
}

// addSecrets returns a new list, longest first, with the values and their words, such as the token of "Bearer TOKEN".
func addSecrets(known, values []string) []string {
	all := slices.Clone(known)
	for _, value := range values {
		if len(value) >= minSecret {
			all = append(all, value)
		}
		for word := range strings.FieldsSeq(value) {
			if len(word) >= minSecretWord {
				all = append(all, word)
			}
		}
	}
	slices.SortFunc(all, func(a, b string) int { return cmp.Or(len(b)-len(a), strings.Compare(a, b)) })
	return slices.Compact(all)
}
