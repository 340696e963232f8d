package compose

import (
	"bytes"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v4"
)

// origins records which parts of the model are private. A value is private unless a tracked file has it,
// so one rule covers .env, env_file, the shell's variables and an ignored override file.
type origins struct {
	// settings has the private spans of each variable or build argument that a tracked file sets.
	settings map[setting][]span
	// words has the private spans of each string of the Compose files, and of its words and fields.
	words map[string][]span
	// templates has each string of the tracked Compose files, with the keys whose value it is.
	templates map[string][]string
}

type setting struct{ name, value string }

// substitution is one string of a Compose file, before and after interpolation.
type substitution struct {
	template, result string
	variables        map[string]string
}

// These characters of Unicode's private use area enclose a private value and the name of its variable.
const markName, markValue, markEnd = "\uE000", "\uE001", "\uE002"

const trackIt = "if it is not confidential, write it in a Compose file or a .env.example that git tracks"

var (
	envFileName  = regexp.MustCompile(`(^|[._-])env([._-]|$)`)
	portVariable = regexp.MustCompile(`(?i)(^|_|PG)PORT(_|$)`)
)

// findOrigins compares what the loader has read with the tracked files.
func (c *converter) findOrigins() {
	o := &c.origins
	*o = origins{settings: map[setting][]span{}, words: map[string][]span{}, templates: map[string][]string{}}
	c.readTrackedFiles()
	for _, s := range c.substitutions {
		marked := c.mark(s)
		for _, parts := range [][]string{{marked}, markedWords(marked, s.result), strings.Split(marked, ":")} {
			for _, part := range unmark(parts...) {
				record(o.words, part.text, part.spans)
			}
		}
		whole := unmark(marked)[0]
		for _, key := range o.templates[s.template] {
			record(o.settings, setting{key, whole.text}, whole.spans)
		}
		if pair := unmark(strings.SplitN(marked, "=", 2)...); len(pair) == 2 {
			record(o.settings, setting{pair[0].text, pair[1].text}, pair[1].spans)
		}
	}
}

// markedWords splits a marked command as the loader splits the unmarked one. If a mark changes a word,
// as it does after a backslash, that word is entirely private.
func markedWords(marked, unmarked string) []string {
	var words, loaded types.ShellCommand
	_ = words.DecodeMapstructure(marked) // a string that is no command has no words
	_ = loaded.DecodeMapstructure(unmarked)
	found := unmark(words...)
	var changed []string
	for _, word := range loaded {
		if !slices.ContainsFunc(found, func(t traced) bool { return t.text == word }) {
			changed = append(changed, markName+"argument"+markValue+word+markEnd)
		}
	}
	return append(changed, words...)
}

// record keeps the first origin of a value, unless the value also occurs without a private part.
func record[K comparable](origins map[K][]span, key K, spans []span) {
	_, known := origins[key]
	if !known || len(spans) == 0 {
		origins[key] = spans
	}
}

// readTrackedFiles reads the Compose and variable files that git tracks, which include examples.
func (c *converter) readTrackedFiles() {
	named := map[string]bool{} // by COMPOSE_FILE, include, extends or env_file
	for _, doc := range c.documents {
		named[doc.name] = true
	}
	for _, s := range c.substitutions {
		named[path.Base(s.result)] = true
	}
	public := func(name string) (string, bool) {
		value, set := c.model.Environment[name]
		return value, set && len(c.privateSpans(name, value)) == 0
	}
	for _, name := range c.Files {
		base := path.Base(name)
		if !named[base] && !strings.Contains(base, "compose") && !envFileName.MatchString(base) {
			continue
		}
		const maxSize = 1 << 20
		full := filepath.Join(c.Root, name)
		info, err := os.Stat(full)
		if err != nil || info.Size() > maxSize || !c.tracksContent(name) {
			continue
		}
		text, _ := os.ReadFile(full) // the values of an unreadable or invalid file stay private
		c.origins.addYAML(text)
		variables, _ := dotenv.ParseWithLookup(bytes.NewReader(text), public)
		for variable, value := range variables {
			c.origins.settings[setting{variable, value}] = nil
		}
	}
}

// tracksContent reports whether git has a file's content, and not only a symbolic link to it.
func (c *converter) tracksContent(name string) bool {
	root, _ := filepath.EvalSymlinks(c.Root) // if it fails, so does the next call
	target, err := filepath.EvalSymlinks(filepath.Join(c.Root, name))
	return err == nil && slices.Contains(c.Files, relative(root, target))
}

func (o *origins) addYAML(text []byte) {
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	for {
		var root yaml.Node
		if decoder.Decode(&root) != nil {
			return
		}
		o.addNode("", &root)
	}
}

func (o *origins) addNode(key string, node *yaml.Node) {
	if node.Alias != nil && node.Alias.Kind == yaml.ScalarNode {
		node = node.Alias
	}
	if node.Kind == yaml.ScalarNode {
		var value any // the loader formats a number again
		_ = node.Decode(&value)
		o.settings[setting{key, fmt.Sprint(value)}] = nil
		o.templates[node.Value] = append(o.templates[node.Value], key)
	}
	for i, child := range node.Content {
		key = ""
		if node.Kind == yaml.MappingNode && i%2 == 1 {
			key = node.Content[i-1].Value
		}
		o.addNode(key, child)
	}
}

// mark returns the result of a substitution with marks around its private parts.
func (c *converter) mark(s substitution) string {
	all := markName + markValue + s.result + markEnd
	if c.origins.templates[s.template] == nil {
		return all
	}
	marked, err := template.Substitute(s.template, func(name string) (string, bool) {
		value, set := s.variables[name]
		if len(c.privateSpans(name, value)) == 0 || s.isDefault(name) {
			return value, set
		}
		return markName + name + markValue + value + markEnd, true
	})
	if err != nil || unmark(marked)[0].text != s.result {
		return all
	}
	return marked
}

// isDefault reports whether the result is the same without a variable.
func (s substitution) isDefault(variable string) bool {
	result, err := template.Substitute(s.template, func(name string) (string, bool) {
		if name == variable {
			return "", false
		}
		value, set := s.variables[name]
		return value, set
	})
	return err == nil && result == s.result
}

// traced is a text with its private spans.
type traced struct {
	text  string
	spans []span
}

// unmark removes the marks from consecutive parts of a string. A private value can continue in the next part.
func unmark(parts ...string) []traced {
	result := make([]traced, len(parts))
	inside := false
	variable := ""
	for i, rest := range parts {
		t := &result[i]
		for rest != "" {
			var piece string
			if inside {
				var ended bool
				piece, rest, ended = strings.Cut(rest, markEnd)
				inside = !ended
				t.spans = append(t.spans, span{start: len(t.text), end: len(t.text) + len(piece), private: true, variable: variable})
			} else {
				piece, rest, inside = strings.Cut(rest, markName)
				variable, rest, _ = strings.Cut(rest, markValue)
			}
			t.text += piece
		}
		t.spans = slices.DeleteFunc(t.spans, func(s span) bool { return s.start == s.end })
	}
	return result
}

// privateSpans returns the parts of a variable's value that no tracked file has. Switches, ports and the names of the project and
// its services do not count: the service files disclose their effect anyway, and as secrets they would be masked in every log line.
func (c *converter) privateSpans(name, value string) []span {
	_, isService := c.model.Services[value]
	isPort := portVariable.MatchString(name) && addPort(nil, value) != nil
	if switchValue.MatchString(value) || isService || isPort || name == "COMPOSE_PROJECT_NAME" {
		return nil
	}
	spans, known := c.origins.settings[setting{name, value}]
	if known {
		return spans
	}
	return []span{{end: len(value), private: true, variable: name}}
}

// checkOrigins refuses a private value in a key that cannot name a secret.
func (c *converter) checkOrigins(u *unit) {
	values := map[string][]string{"user": {u.User}, "working_dir": {u.WorkingDir}, "stop_signal": {u.StopSignal}}
	if u.Build == nil {
		values["image"] = []string{u.Image}
	} else {
		values["build"] = []string{u.Build.Target, u.Build.DockerfileInline}
		args := u.Build.Args.ToMapping()
		for _, name := range keys(args) {
			if !sensitive(name, args[name]) { // convertBuild has the remedy for a password
				c.refusePrivate(u, "build.args."+name, c.privateSpans(name, args[name]))
			}
		}
		for _, ref := range u.Build.Secrets {
			values["build"] = append(values["build"], ref.Target)
		}
	}
	for _, v := range u.Volumes {
		values["volumes"] = append(values["volumes"], v.Target, v.Target+"/") // the loader removes a last slash
	}
	for _, ref := range u.Secrets {
		values["secrets"] = append(values["secrets"], ref.Target)
	}
	for _, ref := range u.Configs {
		values["configs"] = append(values["configs"], ref.Target)
	}
	for _, key := range keys(values) {
		for _, value := range values[key] {
			c.refusePrivate(u, key, c.origins.words[value])
		}
	}
}

func (c *converter) refusePrivate(u *unit, key string, spans []span) {
	switch {
	case len(spans) == 0:
	case spans[0].variable == "":
		c.refuse(u, key, "it comes from a Compose file that git ignores, and cannot be a secret; "+
			"move it to a tracked file, or select only those with COMPOSE_FILE")
	default:
		c.refuse(u, key, "no tracked file has the value of %s, and it cannot be a secret here; %s", spans[0].variable, trackIt)
	}
}
