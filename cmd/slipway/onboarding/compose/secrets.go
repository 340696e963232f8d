package compose

import (
	"cmp"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/base/shellword"
	"github.com/slipway-ci/slipway/shared/onboarding/project"
)

var (
	secretVariable = regexp.MustCompile(`(?i)PASSW|PASSPHRASE|SECRET|TOKEN|CREDENTIAL|WEBHOOK|(KEY|PASS|_PWD)$|(^|[_.-])(PW|SALT|AUTH|KEYS)$`)
	plainVariable  = lazyregexp.New(`(?i)^(VITE|REACT_APP|VUE_APP)_|PUBLIC|PUBLISHABLE|EXPIR|(^|_)(MAX|MIN)_|` +
		`_(FILE|PATH|DIR|TTL|LENGTH|LIFETIME|TIMEOUT|METHOD|ALGORITHM|HEADER)$`)
	switchValue = regexp.MustCompile(`(?i)^(|0|1|true|false|yes|no|on|off|none|enabled|disabled)$`)
	plainValue  = regexp.MustCompile(switchValue.String() + `|^/run/secrets/.*$`)
	// randomValue matches keys and tokens, whatever their variable is called.
	randomValue = regexp.MustCompile(`PRIVATE KEY-----|(?:[A-Za-z]+\d+){4}[A-Za-z\d]{8}`)
	// embedded matches the password in a URL, a Go MySQL address, a connection string or an option.
	embedded = lazyregexp.New(`://[^\s:/@]*:([^\s/]+)@|^\w+:(\S+)@tcp\(|` +
		`\b(?:mysql|mariadb)[\w-]* (?:[^;&|\n]* )?-p["']?([^\s;&"']+)|\bcurl (?:[^;&|\n]* )?(?:-u|--user) ["']?[^\s:]*:([^\s;&"']+)|` +
		`\b(?:redis-cli (?:[^;&|\n]* )?-a|sqlcmd (?:[^;&|\n]* )?-P|(?:mongo\w*|sshpass) (?:[^;&|\n]* )?-p) ["']?([^\s;&"']+)|` +
		`(?i:(?:passw(?:or)?d|pwd|secret|token|api[_-]?key)"?(?:=|": ?)|--(?:(?:master)?auth|[\w-]*(?:pass|password|token|secret|(?:api|master)-key))[ =])` +
		`(?:"([^"$]+)"|'([^']+)'|([^\s;&"'$\x60-][^\s;&"']*))`)
	passwordFlag = regexp.MustCompile(`(^|\s)-[paP] ?["']?$`)
	wordStart    = regexp.MustCompile(`(^|\W)$`)
	wordEnd      = regexp.MustCompile(`^(\W|$)`)
)

const placeholderPrefix = "slipwayunset"

// placeholder stands for a password that the project does not supply. It is valid in a URL.
func placeholder(variable string) string { return fmt.Sprintf("%s%xx", placeholderPrefix, variable) }

func sensitiveName(name string) bool {
	return secretVariable.MatchString(name) && !plainVariable.MatchString(name)
}

func sensitive(name, value string) bool { return sensitiveName(name) && !plainValue.MatchString(value) }

// secret returns the name of the secret with a value. Services that share a password share its secret.
func (c *converter) secret(label, value string) string {
	if name := c.passwords[value]; name != "" {
		return name
	}
	c.passwords[value] = c.nameSecret(label, value)
	return c.passwords[value]
}

// nameSecret returns the first name for a label that no other value has.
func (c *converter) nameSecret(label, value string) string {
	base := project.Name(c.model.Name) + "-" + project.Name(label)
	name := base
	for i := 2; c.secrets[name] != "" && c.secrets[name] != value; i++ {
		name = fmt.Sprintf("%s-%d", base, i)
	}
	c.secrets[name] = value
	return name
}

// use is like secret, for a secret that a service file names.
func (c *converter) use(label, value string) string { return c.require(c.secret(label, value)) }

// useSpan is like use. A private setting has its own secret, so that it does not change with another that happens to be equal.
func (c *converter) useSpan(s span, label, value string) string {
	label = cmp.Or(s.variable, label)
	if s.private && !s.inURL && !sensitiveName(label) {
		return c.require(c.nameSecret(label, value))
	}
	return c.use(label, value)
}

// require adds a secret to the result.
func (c *converter) require(name string) string {
	c.result.Secrets[name] = c.secrets[name]
	if strings.Contains(c.secrets[name], placeholderPrefix) {
		c.result.Secrets[name] = ""
	}
	return name
}

func (c *converter) findPasswords(u *unit) {
	for _, name := range keys(c.variables) {
		c.secret(name, c.variables[name])
	}
	for _, name := range keys(u.env) {
		if sensitive(name, u.env[name]) {
			c.secret(name, u.env[name])
		}
	}
	command := strings.Join(slices.Concat(u.Entrypoint, u.Command), " ")
	for _, s := range c.spans(slices.Concat(u.Entrypoint, u.Command)...) {
		if !s.private {
			c.secret(u.Name+"-password", command[s.start:s.end])
		}
	}
}

// distinctive reports whether a password is one wherever it occurs. A sample password is often also a word, a number or a name.
func (c *converter) distinctive(password string) bool {
	const shortest = 6
	mixed := strings.ContainsFunc(password, unicode.IsLetter) && strings.ContainsFunc(password, unicode.IsDigit)
	if len(password) < shortest || !mixed || strings.Contains(c.model.Name, password) {
		return false
	}
	return !slices.ContainsFunc(c.units, func(u *unit) bool {
		named := func(name string) bool {
			return identityVariable.MatchString(name) && strings.Contains(u.env[name], password)
		}
		return strings.Contains(u.Name+" "+u.Image, password) || slices.ContainsFunc(keys(u.env), named)
	})
}

// span is the place of a password or a private value in a text.
type span struct {
	start, end int
	inURL      bool
	// private means that no tracked file has the value. It comes from variable, or without one from an ignored Compose file.
	private  bool
	variable string
}

// spans finds what must not be written of strings of the model, which it joins with spaces.
func (c *converter) spans(words ...string) []span {
	var private []span
	offset := 0
	for _, word := range words {
		for _, s := range c.origins.words[word] {
			s.start += offset
			s.end += offset
			private = append(private, s)
		}
		offset += len(word) + 1
	}
	return c.addPasswords(strings.Join(words, " "), private)
}

// addPasswords returns the private spans of a text and the passwords outside of them, in order.
func (c *converter) addPasswords(text string, private []span) []span {
	found := slices.Clone(private)
	add := func(s span) {
		i := slices.IndexFunc(found, func(other span) bool { return s.start < other.end && other.start < s.end })
		if i < 0 {
			found = append(found, s)
		} else if s.inURL && found[i].start == s.start && found[i].end == s.end {
			found[i].inURL = true
		}
	}
	for _, m := range embedded.FindAllStringSubmatchIndex(text, -1) {
		for group := 2; group < len(m); group += 2 {
			if m[group] >= 0 && text[m[group]] != '$' && !plainValue.MatchString(text[m[group]:m[group+1]]) {
				add(span{start: m[group], end: m[group+1], inURL: group == 2})
			}
		}
	}
	known := keys(c.passwords)
	slices.SortStableFunc(known, func(a, b string) int { return len(b) - len(a) })
	for _, password := range known {
		end := 0
		for range strings.Count(text, password) {
			start := end + strings.Index(text[end:], password)
			end = start + len(password)
			afterFlag := passwordFlag.MatchString(text[:start]) && wordEnd.MatchString(text[end:])
			isWord := wordStart.MatchString(text[:start]) && wordEnd.MatchString(text[end:])
			if afterFlag || (isWord && c.distinctive(password)) {
				add(span{start: start, end: end})
			}
		}
	}
	slices.SortFunc(found, func(a, b span) int { return a.start - b.start })
	return found
}

func (c *converter) convertEnvironment(u *unit) {
	d := &u.out.Deploy
	for _, name := range keys(u.env) {
		value := u.env[name]
		spans := c.addPasswords(value, u.private[name])
		switch {
		case strings.HasPrefix(name, "SLIPWAY_"):
			c.omit(u, "environment."+name, "SLIPWAY_* is reserved")
		case sensitive(name, value) || strings.Contains(value, "${{"): // a service file would take the latter for an expression
			d.Secrets[name] = c.use(name, value)
		case len(spans) == 1 && spans[0].end-spans[0].start == len(value):
			d.Secrets[name] = c.useSpan(spans[0], name, value)
		case len(spans) > 0:
			d.Env[name] = c.withSecrets(name, value, spans)
		case randomValue.MatchString(value) && !plainVariable.MatchString(name):
			d.Secrets[name] = c.use(name, value)
		default:
			d.Env[name] = value
		}
	}
	first := map[string]string{}
	for _, name := range keys(d.Secrets) {
		secret := d.Secrets[name]
		if first[secret] != "" {
			u.note("%s and %s have the same value, so they share the secret %s", first[secret], name, secret)
		}
		first[secret] = name
	}
	private := slices.DeleteFunc(keys(u.env), func(name string) bool { return len(u.private[name]) == 0 || sensitiveName(name) })
	if len(private) > 0 {
		u.note("secrets supply %s, because no tracked file has the values; move those that are not confidential to env, as logs mask secrets",
			strings.Join(private, ", "))
	}
	c.checkLocalAddresses(u, u.env)
	c.checkBrowserCalls(u)
}

// withSecrets replaces the passwords in a variable's value with expressions.
func (c *converter) withSecrets(variable, value string, spans []span) string {
	for _, s := range slices.Backward(spans) {
		password := value[s.start:s.end]
		format := "${{ secrets.%s }}"
		if s.inURL {
			format = "${{ urlencode(secrets.%s) }}"
			decoded, _ := url.PathUnescape(password) // empty if it was not encoded
			password = cmp.Or(decoded, password)
		}
		value = value[:s.start] + fmt.Sprintf(format, c.useSpan(s, variable+"-password", password)) + value[s.end:]
	}
	return value
}

// shellSyntax has the characters that a shell interprets, by the open quotation mark.
var shellSyntax = map[string]string{"": " \t\n;&|<>'\"\\$`", `"`: "\"\\$`", "'": "'"}

var plainWord = regexp.MustCompile(`^[\w./:=@,+%-]+$`)

// withoutPasswords returns a command that reads its passwords from variables, for which it needs a shell.
func (c *converter) withoutPasswords(u *unit, key string, command []string) (result []string, changed bool) {
	spans := c.spans(command...)
	if len(spans) == 0 {
		return command, false
	}
	variable := func(s span, password string) string {
		if s.private && s.variable == "" {
			c.refusePrivate(u, key, []span{s})
		}
		name := c.useSpan(s, u.Name+"-password", password)
		variable := strings.ToUpper(strings.ReplaceAll(name, "-", "_"))
		if u.out.Deploy.Secrets[variable] == "" {
			u.note("its %s reads the secret %s from the new variable %s, for which the image needs a shell", key, name, variable)
		}
		u.out.Deploy.Secrets[variable] = name
		return "${" + variable + "}"
	}
	isScript := len(command) == 3 && strings.HasSuffix(command[0], "sh") && strings.HasSuffix(command[1], "c")
	if isScript && len(c.spans(command[:2]...)) == 0 {
		script := command[2]
		for _, s := range slices.Backward(c.spans(script)) {
			quote := openQuote(script[:s.start])
			if s.private && strings.ContainsAny(script[s.start:s.end], shellSyntax[quote]) {
				c.refusePrivate(u, key, []span{s}) // the shell would not interpret it in a variable
			}
			script = script[:s.start] + quote + `"` + variable(s, script[s.start:s.end]) + `"` + quote + script[s.end:]
		}
		return []string{command[0], command[1], script}, true
	}
	script := []string{"exec"}
	offset := 0
	for _, word := range command {
		var text strings.Builder
		done := 0
		for _, s := range spans {
			if s.start >= offset && s.start < offset+len(word) {
				end := min(s.end-offset, len(word))
				if s.start == offset && !s.private { // the word is an option's value
					end = len(word)
				}
				text.WriteString(shellQuote(word[done:max(done, s.start-offset)]) + `"` + variable(s, word[s.start-offset:end]) + `"`)
				done = end
			}
		}
		script = append(script, cmp.Or(text.String()+shellQuote(word[done:]), "''"))
		offset += len(word) + 1
	}
	return []string{"/bin/sh", "-c", strings.Join(script, " ")}, true
}

// shellQuote quotes a part of a word.
func shellQuote(text string) string {
	if text == "" || plainWord.MatchString(text) {
		return text
	}
	return shellword.Quote(text)
}

// openQuote returns the quotation mark that is open at the end of a script, or "".
func openQuote(script string) string {
	open := ""
	for i := 0; i < len(script); i++ {
		switch char := script[i : i+1]; {
		case char == `\` && open != "'":
			i++
		case char == open:
			open = ""
		case open == "" && (char == "'" || char == `"`):
			open = char
		}
	}
	return open
}
