package hosted

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
)

var markerName = lazyregexp.New(`^[A-Za-z0-9._/:-]{1,400}$`)

// markerLine is an HTML comment, which forges store and do not render.
func markerLine(marker string) string { return "<!-- slipway:" + marker + " -->" }

// MarkComment returns the text to store for a comment with a marker.
func MarkComment(marker, body string) (string, error) {
	if !markerName.MatchString(marker) {
		return "", fmt.Errorf("%w: comment marker %q", forge.ErrInvalid, marker)
	}
	if len(body) > forge.MaxTextSize {
		return "", fmt.Errorf("comment is %w: %d bytes, the maximum is %d", forge.ErrTooLarge, len(body), forge.MaxTextSize)
	}
	// Forges drop trailing white space and JSON replaces invalid UTF-8. Either
	// would make the stored text differ, and the comment be rewritten each time.
	return strings.TrimSpace(markerLine(marker) + "\n" + strings.ToValidUTF8(body, "\uFFFD")), nil
}

// HasMarker reports whether MarkComment produced text for this marker. Only the
// first line counts, because the rest can quote a build log.
func HasMarker(text, marker string) bool { return strings.HasPrefix(text, markerLine(marker)) }

// Line returns text as one line of at most limit characters.
func Line(text string, limit int) string {
	runes := []rune(strings.Join(strings.Fields(text), " "))
	if len(runes) > limit {
		runes = append(runes[:limit-1], '…')
	}
	return string(runes)
}

// Cut returns at most limit bytes of text, as valid UTF-8.
func Cut(text string, limit int) string {
	text = strings.ToValidUTF8(text, "\uFFFD")
	if len(text) <= limit {
		return text
	}
	for limit > 0 && !utf8.RuneStart(text[limit]) {
		limit--
	}
	return text[:limit]
}

// PlainState returns the state of a commit status, of which both forges have four.
func PlainState(state forge.State) (string, error) {
	switch state {
	case forge.StatePending, forge.StateRunning:
		return "pending", nil
	case forge.StateSuccess, forge.StateSkipped:
		return "success", nil
	case forge.StateFailure:
		return "failure", nil
	case forge.StateCanceled:
		return "error", nil
	}
	return "", fmt.Errorf("%w: unknown state %q", forge.ErrInvalid, state)
}

// NumberFromURL returns the number at the end of a pull request's address, or zero.
func NumberFromURL(address string) int {
	number, err := strconv.Atoi(address[strings.LastIndex(address, "/")+1:])
	if err != nil {
		return 0
	}
	return number
}
