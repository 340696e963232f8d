package jobendpoint

import (
	"bytes"
	"regexp"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
)

const refusalName = "GHESNotSupportedError"

// refusal matches the statement as TypeScript, ncc, esbuild and Rollup write it.
var refusal = lazyregexp.New(`^throw new (?:[\w$]+\.)?[\w$]*` + refusalName + `[\w$]*(?:\(\))?`)

// AllowArtifacts edits JavaScript so that GitHub's artifact client works with any GITHUB_SERVER_URL.
// The client takes every other host than GitHub's for an Enterprise Server, which lacks the protocol.
func AllowArtifacts(js []byte) []byte {
	if !bytes.Contains(js, []byte(refusalName)) {
		return js
	}
	out := make([]byte, 0, len(js))
	for {
		i := bytes.Index(js, []byte("throw new "))
		if i < 0 {
			return append(out, js...)
		}
		out, js = append(out, js[:i]...), js[i:]
		if n := len(refusal.Find(js[:min(len(js), 200)])); n > 0 {
			out, js = append(out, "void 0"...), js[n:]
		} else {
			out, js = append(out, js[0]), js[1:]
		}
	}
}

// idTokenStart is the encoded start of an ID token's header, {"alg":"RS256",.
const idTokenStart = "eyJhbGciOiJSUzI1NiIs"

var idToken = regexp.MustCompile(idTokenStart + `[\w-]*\.[\w-]+\.[\w-]+`)

// MaskIDTokens hides the ID tokens in a text, also those that a script fetched without add-mask.
func MaskIDTokens(text string) string {
	if !strings.Contains(text, idTokenStart) {
		return text
	}
	return idToken.ReplaceAllLiteralString(text, "***")
}
