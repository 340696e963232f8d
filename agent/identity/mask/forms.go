package mask

import (
	"encoding/base64"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// base64Forms returns the value's own encodings, and the characters that it determines when it
// is part of a longer encoded text, at each of the three possible offsets.
func base64Forms(value string) []string {
	var forms []string
	for _, enc := range []*base64.Encoding{base64.StdEncoding, base64.URLEncoding} {
		own := enc.EncodeToString([]byte(value))
		forms = append(forms, own, strings.TrimRight(own, "="))
		for offset := range 3 {
			text := enc.EncodeToString(append(make([]byte, offset), value...))
			forms = append(forms, text[(offset*8+5)/6:(offset+len(value))*8/6])
		}
	}
	return slices.DeleteFunc(forms, func(f string) bool { return len(f) < minDerived })
}

func longBase64Forms(value string) []string {
	if len(value) < minEncoded {
		return nil
	}
	return base64Forms(value)
}

// neverEscaped reports whether every quoting and URL encoding leaves the value as it is.
func neverEscaped(value string) bool {
	for _, c := range []byte(value) {
		if !isAlphanumeric(c) && c != '-' && c != '_' && c != '.' {
			return false
		}
	}
	return true
}

// urlForms returns the percent-encodings of common libraries, which differ in the punctuation
// that they leave alone.
func urlForms(value string) []string {
	if neverEscaped(value) {
		return nil
	}
	forms := []string{url.PathEscape(value), url.User(value).String()}
	for _, keep := range []string{
		"-_.~",                 // RFC 3986: Go, curl, jq 1.7
		"-_.~/",                // Python's quote
		"-_.~!*'()",            // JavaScript's encodeURIComponent, jq 1.6
		"-_.~!*'();/?:@&=+$,#", // JavaScript's encodeURI
		"-_.*",                 // HTML forms, Java
		"-_.",                  // PHP's urlencode
	} {
		for _, digits := range []string{"0123456789ABCDEF", "0123456789abcdef"} {
			text := make([]byte, 0, 2*len(value))
			for _, c := range []byte(value) {
				if isAlphanumeric(c) || strings.IndexByte(keep, c) >= 0 {
					text = append(text, c)
				} else {
					text = append(text, '%', digits[c>>4], digits[c&15])
				}
			}
			form := string(text)
			forms = append(forms, form, strings.ReplaceAll(form, "%20", "+"))
		}
	}
	return forms
}

// escaping is a way to write text with backslashes.
type escaping struct {
	quoted  string // ASCII characters that get a backslash in front
	named   string // control characters that become a backslash and a letter
	numeric string // format of all other control characters; empty leaves them
	also    string // other ASCII characters that are written in that format
	high    highBytes
}

// highBytes says how an escaping writes what is not ASCII.
type highBytes int

const (
	asText     highBytes = iota
	asBytes              // in the numeric format
	asUTF16              // likewise
	asSafeText           // as text, but invalid bytes and Unicode's line and paragraph separators as UTF-16
)

const (
	controls       = "\a\b\t\n\v\f\r\x1b"
	controlLetters = "abtnvfrE"
	jsonControls   = "\b\t\n\f\r"
	shellSpecial   = " !\"$&'()*,;<>?[\\]^`{|}"
	del            = "\x7f"
)

var jsonEscapings = []escaping{
	{quoted: `"\`, named: jsonControls, numeric: `\u%04x`},                           // JavaScript
	{quoted: `"\`, named: jsonControls, numeric: `\u%04x`, also: del},                // jq
	{quoted: `"\`, named: jsonControls, numeric: `\u%04x`, also: del, high: asUTF16}, // Python, jq -a
}

var escapings = append([]escaping{
	{quoted: `"\/`, named: jsonControls, numeric: `\u%04x`},                                 // PHP's JSON
	{quoted: `"\/`, named: jsonControls, numeric: `\u%04x`, high: asUTF16},                  // the same, by default
	{quoted: `"\`, named: jsonControls, numeric: `\u%04x`, also: "<>&", high: asSafeText},   // Go's JSON
	{quoted: `"\`, named: jsonControls, numeric: `\u%04x`, high: asSafeText},                // the same without HTML escaping
	{quoted: `"\`, named: jsonControls, numeric: `\u%04x`, also: "<>&='", high: asSafeText}, // Gson
	{quoted: "\"\\$`"},     // bash's declare -p and export -p
	{quoted: shellSpecial}, // bash's printf %q
	{quoted: `'\`, named: controls, numeric: `\%03o`, also: del},                 // bash's $'...'
	{quoted: `'\`, named: controls, numeric: `\%03o`, also: del, high: asBytes},  // the same in the C locale
	{quoted: `'\`, named: "\t\n\r", numeric: `\x%02x`, also: del},                // Python's repr
	{quoted: `\`, named: "\t\n\r", numeric: `\x%02x`, also: del},                 // the same between double quotes
	{quoted: `\`, named: "\t\n\r"},                                               // jq's @tsv
	{quoted: `'\`, named: "\t\n\r", numeric: `\x%02x`, also: del, high: asBytes}, // Python's bytes
	{quoted: `\`, named: "\t\n\r", numeric: `\x%02x`, also: del, high: asBytes},
}, jsonEscapings...)

func (e escaping) apply(value string) string {
	out := make([]byte, 0, len(value)+len(value)/8)
	for i := 0; i < len(value); i++ {
		switch c := value[i]; {
		case isAlphanumeric(c):
			out = append(out, c)
		case c >= utf8.RuneSelf && e.high == asUTF16:
			r, size := utf8.DecodeRuneInString(value[i:])
			for _, unit := range utf16.AppendRune(nil, r) {
				out = fmt.Appendf(out, e.numeric, unit)
			}
			i += size - 1
		case c >= utf8.RuneSelf && e.high == asSafeText:
			r, size := utf8.DecodeRuneInString(value[i:])
			if size == 1 || r == '\u2028' || r == '\u2029' {
				out = fmt.Appendf(out, e.numeric, r)
			} else {
				out = utf8.AppendRune(out, r)
			}
			i += size - 1
		case strings.IndexByte(e.quoted, c) >= 0:
			out = append(out, '\\', c)
		case strings.IndexByte(e.named, c) >= 0:
			out = append(out, '\\', controlLetters[strings.IndexByte(controls, c)])
		case c < ' ' && e.numeric != "", c >= utf8.RuneSelf && e.high == asBytes, strings.IndexByte(e.also, c) >= 0:
			out = fmt.Appendf(out, e.numeric, c)
		default:
			out = append(out, c)
		}
	}
	return string(out)
}

var (
	replacers = []*strings.Replacer{
		strings.NewReplacer(`'`, `'\''`),  // bash's set -x, jq's @sh
		strings.NewReplacer(`'`, `'"'"'`), // Python's shlex.quote
		strings.NewReplacer(`'`, `''`),    // YAML, SQL, PowerShell
		strings.NewReplacer(`"`, `""`),    // CSV
		markup(`'`, `"`),                  // XML text
		markup(`'`, "&quot;"),             // XML attributes
		markup("&apos;", "&quot;"),        // jq 1.6
		markup("&#39;", "&quot;"),         // jq 1.7
		markup("&#x27;", "&quot;"),        // Python
		markup("&#39;", "&#34;"),          // Go
	}
	// Some versions of bash's printf %q escape a tilde where an assignment would expand it.
	tildes      = strings.NewReplacer("=~", `=\~`, ":~", `:\~`)
	apostrophes = regexp.MustCompile(`'+`)
	// The echo of dash interprets backslashes.
	echoEscapes = strings.NewReplacer(`\\`, `\`, `\a`, "\a", `\b`, "\b", `\c`, "\n", `\e`, "\x1b", `\f`, "\f",
		`\n`, "\n", `\r`, "\r", `\t`, "\t", `\v`, "\v")
)

func markup(apostrophe, quote string) *strings.Replacer {
	return strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;", "'", apostrophe, `"`, quote)
}

// quotedForms returns the value as shells, languages and data formats write it between quotes.
func quotedForms(value string) []string {
	if neverEscaped(value) {
		return nil
	}
	quoted := strconv.Quote(value)
	forms := []string{quoted[1 : len(quoted)-1], ashQuoted(value), tildes.Replace(escaping{quoted: shellSpecial}.apply(value))}
	for _, e := range escapings {
		forms = append(forms, e.apply(value))
	}
	for _, r := range replacers {
		forms = append(forms, r.Replace(value))
	}
	return forms
}

// ashQuoted follows BusyBox and dash, which put a run of apostrophes in double quotes and
// open no quote after a final run.
func ashQuoted(value string) string {
	return strings.TrimSuffix(apostrophes.ReplaceAllString(value, `'"$0"'`), "'")
}

// splitForms returns the value as set -x shows a variable without quotes: split into
// words, of which those with special characters are quoted.
func splitForms(value string) (forms []string) {
	words := strings.Fields(value)
	if len(words) < 2 {
		return nil
	}
	for _, shell := range []struct {
		plain string // the punctuation that needs no quotes
		quote func(string) string
	}{
		{"#%+,-./:=@_~", func(word string) string { return "'" + replacers[0].Replace(word) + "'" }},
		{"%+,-./:@_", func(word string) string { return "'" + apostrophes.ReplaceAllString(word, `'"$0"'`) + "'" }},
	} {
		quoted := slices.Clone(words)
		for i, word := range words {
			if slices.ContainsFunc([]byte(word), func(c byte) bool { return !isAlphanumeric(c) && strings.IndexByte(shell.plain, c) < 0 }) {
				quoted[i] = shell.quote(word)
			}
		}
		forms = append(forms, strings.Trim(strings.Join(quoted, " "), "'"))
	}
	return forms
}

// requotedForms returns the encodings of a shell command that contains the value, as in a
// trace of eval or an exception that quotes the command.
func requotedForms(value string) []string {
	if !strings.Contains(value, "'") {
		return nil
	}
	return slices.Concat(quotedForms(replacers[0].Replace(value)), quotedForms(replacers[1].Replace(value)))
}

// printedForms returns the value as echo prints it, with and without quotes around the variable.
func printedForms(value string) []string {
	forms := []string{value, strings.Join(strings.Fields(value), " ")}
	if strings.Contains(value, `\`) {
		forms = slices.Concat(forms, lines(echoEscapes.Replace(forms[0])), lines(echoEscapes.Replace(forms[1])))
	}
	return slices.DeleteFunc(forms, func(f string) bool { return len(f) < minDerived })
}

// nestedForms returns the encodings of JSON that contains the value, as in a trace of curl -d.
func nestedForms(value string) []string {
	var forms []string
	previous := value
	for _, e := range jsonEscapings {
		if text := e.apply(value); text != previous {
			forms, previous = slices.Concat(forms, quotedForms(text), urlForms(text), longBase64Forms(text)), text
		}
	}
	return forms
}
