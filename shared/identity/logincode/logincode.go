// Package logincode derives the code that `slipway login` shows from a verifier
// that only the CLI knows. A signed-in user approves the code, and the CLI redeems
// the approval with the verifier. The cluster stores nothing before the approval,
// so unauthenticated clients cannot fill its log.
package logincode

import (
	"crypto/sha256"
	"encoding/base32"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// A code is 70 bits of the verifier's hash and a 10-bit checksum against typos.
const (
	digestChars = 14
	checkChars  = 2
)

// Crockford's alphabet has no letters that look like digits.
const symbols = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"

var alphabet = base32.NewEncoding(symbols)

var asTyped = strings.NewReplacer("-", "", " ", "", "O", "0", "I", "1", "L", "1")

func digest(text string, chars int) string {
	sum := sha256.Sum256([]byte(text))
	return alphabet.EncodeToString(sum[:])[:chars]
}

func format(body string) string {
	s := body + digest("check "+body, checkChars)
	return s[:4] + "-" + s[4:8] + "-" + s[8:12] + "-" + s[12:]
}

// For returns the code of a verifier, as XXXX-XXXX-XXXX-XXXX.
func For(verifier string) string { return format(digest("code "+verifier, digestChars)) }

// Parse returns a code that a user typed in the form that For returns.
func Parse(typed string) (string, error) {
	s := asTyped.Replace(strings.ToUpper(strings.TrimSpace(typed)))
	inAlphabet := strings.Trim(s, symbols) == ""
	if inAlphabet && len(s) == digestChars+checkChars {
		if code := format(s[:digestChars]); asTyped.Replace(code) == s {
			return code, nil
		}
	}
	return "", ci.FieldErrorf(ci.Invalid, "code", "the code is mistyped; compare it with the one that `slipway login` shows")
}
