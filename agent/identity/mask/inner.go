package mask

import (
	"encoding/base64"
	"encoding/json"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
)

const (
	// maxNesting limits documents within documents, such as a URL in JSON in base64.
	maxNesting = 4
	// maxParsed limits the bytes that are parsed for one secret, over all levels of nesting.
	maxParsed = 1 << 20
)

var (
	// assignment matches a line of dotenv, INI, TOML, Java properties or .npmrc.
	assignment = lazyregexp.New(`(?m)^[ \t]*(?:export[ \t]+)?([\w./:@-]+)[ \t]*=[ \t]*` +
		`("(?:[^"\\]|\\(?s:.))*"|'[^']*'(?:(?:\\'|"'")'[^']*')*|[^\r\n]*)`)
	// setting matches a pair within a line: connection strings, queries, flags and XML attributes.
	setting = regexp.MustCompile(`([A-Za-z_][\w.-]*) ?= ?("(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|\{[^}]*\}|[^\s;&]+)`)
	// clause matches a pair of an ADO.NET connection string, whose values may contain spaces.
	clause = regexp.MustCompile(`; *([A-Za-z][\w ]*)=([^;\r\n]+)`)
	// element matches XML such as Maven's settings, and netrc an entry of that file.
	element = regexp.MustCompile(`<([\w.:-]+)>([^<]+)</`)
	netrc   = regexp.MustCompile(`(?:^|\s)(password)[ \t]+([^\s=]\S*)`)
	// login matches the user and password of a URL or of a MySQL data source name.
	login   = regexp.MustCompile(`(?:://|^)([^\s:/@"']*)(?::([^\s/"][^\s"]*))?@`)
	address = regexp.MustCompile(`://[^\s/]+(/[^\s?#"']+)`)
)

// finder collects the credentials inside a secret.
type finder struct {
	values []string
	seen   map[field]bool
	parsed int
}

// field is a value in a document, and what its key says about it.
type field struct {
	value string
	kind  keyKind
}

// innerValues returns the credentials inside a structured secret, in a fixed order.
func innerValues(secret string) []string {
	f := finder{seen: map[field]bool{}}
	f.document(field{secret, secretKey}, 0)
	return f.values
}

// take keeps a value if it is a credential, and searches it for more.
func (f *finder) take(value string, kind keyKind, depth int) {
	v := field{strings.TrimSpace(value), kind}
	if len(v.value) < minDerived || f.seen[v] {
		return
	}
	f.seen[v] = true
	if isCredential(v.value, kind) {
		f.values = append(f.values, v.value)
	}
	f.document(v, depth+1)
}

// document tries each format on a value.
func (f *finder) document(v field, depth int) {
	if f.parsed += len(v.value); depth > maxNesting || f.parsed > maxParsed {
		return
	}
	if text, ok := decodeBase64(v.value); ok {
		f.take(text, v.kind, depth)
		if _, password, ok := strings.Cut(text, ":"); ok && v.kind == secretKey && !strings.ContainsAny(text, "\n{") {
			f.take(strings.TrimPrefix(password, "//"), secretKey, depth) // Docker's auth, npm's _auth
		}
		return
	}
	if scheme, token, ok := strings.Cut(v.value, " "); ok && authSchemes[strings.ToLower(scheme)] {
		f.take(token, v.kind, depth)
	}
	if f.json(v.value, depth) {
		return
	}
	f.yaml(v.value, depth)
	f.pairs(v.value, depth)
	f.urls(v.value, depth)
}

// decodeBase64 returns the text that a value encodes, unless that is binary.
func decodeBase64(value string) (string, bool) {
	data, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(value, "="))
	text := string(data)
	// A short password is often valid base64 by chance, but rarely of ASCII.
	binary := func(r rune) bool {
		return r < ' ' && r != '\t' && !isLineBreak(r) || r == '\ufffd' || r > '~' && len(text) < 16
	}
	return text, err == nil && len(text) >= minEncoded && !strings.ContainsFunc(text, binary)
}

// json reports whether the text is JSON from beginning to end.
func (f *finder) json(text string, depth int) bool {
	if !strings.ContainsAny(text[:1], `{["`) {
		return false
	}
	var walk func(node any, kind keyKind)
	walk = func(node any, kind keyKind) {
		switch n := node.(type) {
		case string:
			f.take(n, kind, depth)
		case json.Number:
			f.take(n.String(), kind, depth)
		case []any:
			for _, item := range n {
				walk(item, kind)
			}
		case map[string]any:
			for _, key := range slices.Sorted(maps.Keys(n)) {
				walk(n[key], kindOf(key, kind))
			}
		}
	}
	dec := json.NewDecoder(strings.NewReader(text))
	dec.UseNumber()
	for dec.More() {
		var root any
		if dec.Decode(&root) != nil {
			return false
		}
		if _, quoted := root.(string); quoted && depth == 0 { // a secret that was stored with its quotes
			walk(root, secretKey)
		}
		walk(root, unknownKey)
	}
	return true
}

// yaml does not follow aliases: their targets are visited where they are defined.
func (f *finder) yaml(text string, depth int) {
	if !strings.Contains(text, ": ") && !strings.Contains(text, ":\n") && !strings.Contains(text, ":\r") {
		return
	}
	var walk func(n *yaml.Node, kind keyKind)
	walk = func(n *yaml.Node, kind keyKind) {
		if n.Kind == yaml.ScalarNode {
			f.take(n.Value, kind, depth)
		}
		for i, child := range n.Content {
			switch {
			case n.Kind != yaml.MappingNode:
				walk(child, kind)
			case i%2 == 1:
				if child.Alias != nil && child.Alias.Kind == yaml.ScalarNode {
					child = child.Alias
				}
				walk(child, kindOf(n.Content[i-1].Value, kind))
			}
		}
	}
	for dec := yaml.NewDecoder(strings.NewReader(text)); ; {
		var root yaml.Node
		if dec.Decode(&root) != nil {
			return
		}
		walk(&root, unknownKey)
	}
}

// pairs finds keys and values in the formats that have no single grammar.
func (f *finder) pairs(text string, depth int) {
	for _, m := range assignment.FindAllStringSubmatch(text, -1) {
		kind := kindOf(m[1], unknownKey)
		f.take(unquote(m[2]), kind, depth)
		if value, _, comment := strings.Cut(m[2], " #"); comment {
			f.take(value, kind, depth)
		}
	}
	for _, format := range []*regexp.Regexp{setting, clause, element, netrc} {
		for _, m := range format.FindAllStringSubmatch(text, -1) {
			if kindOf(m[1], unknownKey) == secretKey {
				f.takeEscaped(unquote(m[2]), secretKey, depth)
			}
		}
	}
}

// urls finds passwords, and tokens in place of a user or in a path, as webhooks have them.
func (f *finder) urls(text string, depth int) {
	for _, m := range login.FindAllStringSubmatch(text, -1) {
		f.takeEscaped(m[2], secretKey, depth)
		if password, _, ok := strings.Cut(m[2], "@"); ok && strings.ContainsAny(m[2], "/?,") { // the last @ may follow the host
			f.takeEscaped(password, secretKey, depth)
		}
		if looksRandom(m[1]) {
			f.takeEscaped(m[1], secretKey, depth)
		}
	}
	for _, m := range address.FindAllStringSubmatch(text, -1) {
		for segment := range strings.SplitSeq(m[1], "/") {
			if looksRandom(segment) {
				f.take(segment, secretKey, depth)
			}
		}
	}
}

// takeEscaped takes a value both as written and without percent-encoding.
func (f *finder) takeEscaped(value string, kind keyKind, depth int) {
	f.take(value, kind, depth)
	if plain, err := url.PathUnescape(value); err == nil {
		f.take(plain, kind, depth)
	}
}

var (
	shellUnquoter       = strings.NewReplacer(`'\''`, `'`, `'"'"'`, `'`, `\'`, `'`)
	doubleQuoteUnquoter = strings.NewReplacer(`\\`, `\`, `\"`, `"`, `\$`, `$`, "\\`", "`")
)

// unquote returns a value without the quotes or braces around it.
func unquote(value string) string {
	if len(value) < 2 {
		return value
	}
	inner := value[1 : len(value)-1]
	switch value[:1] + value[len(value)-1:] {
	case `""`:
		if text, err := strconv.Unquote(value); err == nil {
			return text
		}
		return doubleQuoteUnquoter.Replace(inner)
	case `''`:
		return shellUnquoter.Replace(inner)
	case "{}":
		if !json.Valid([]byte(value)) {
			return inner
		}
	}
	return value
}
