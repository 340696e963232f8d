package main

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"reflect"
	"regexp"
	"strings"
	"testing"
)

const (
	configFile = "../../docs/reference/configuration.md"
	// The text above this line of the page is written by hand.
	configMarker = "<!-- `make docs` generates the rest of this page from the comments of the daemons' Settings types. -->\n"

	exampleHeader = `## Settings of "%s". To change one, remove the "# " before its key,
## and before the key's section if it has one. Each value is the default or an example.
## A variable SLIPWAY_<KEY> overrides this file. See "slipway docs reference/configuration".
## "make docs" generates this example.
`
	exampleWidth = 96
)

// configKey is what the comment of a Settings field says. After the description, the comment may
// have a line "Default: MARKDOWN" and a line "Example: YAML". A default that is one code span is
// also the example.
type configKey struct {
	name, description, fallback, example string
}

var (
	codeSpan = regexp.MustCompile("^`([^`]+)`$")
	pageName = regexp.MustCompile(`docs/([a-z-]+/[a-z-]+)\.md(#[a-z0-9-]+)?`)
	pageLink = regexp.MustCompile(`\[([^]]+)]\(\.\./([a-z-]+/[a-z-]+)\.md(#[a-z0-9-]+)?\)`)
	// exampleWord keeps a command that cites the manual on one line.
	exampleWord = regexp.MustCompile(`\S*"slipway docs \S+|\S+`)
)

// TestExampleSettings checks the generated examples against the keys that the daemons really load.
func TestConfigReferenceIsCurrent(t *testing.T) {
	page, err := os.ReadFile(configFile)
	if err != nil {
		t.Fatal(err)
	}
	head, _, ok := strings.Cut(string(page), configMarker)
	if !ok {
		t.Fatalf("%s lacks the line %s", configFile, configMarker)
	}
	want := head + configMarker
	for _, daemon := range []struct{ title, command, source, example string }{
		{"Coordinator", "slipway coordinator", "cluster/coordinatord/settings.go", "../../deploy/coordinator.yaml"},
		{"Agent", "slipway agent run", "fleet/agentd/settings.go", "../../deploy/agent.yaml"},
	} {
		file, err := parser.ParseFile(token.NewFileSet(), daemon.source, nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		keys := configKeys(t, file, structNamed(file, "Settings"), "")
		want += configTable(daemon.title, keys)
		checkGenerated(t, daemon.example, configExample(daemon.command, keys))
	}
	checkGenerated(t, configFile, want)
}

// checkGenerated fails if the file differs from want, or rewrites it under `make docs`.
func checkGenerated(t *testing.T, file, want string) {
	t.Helper()
	got, err := os.ReadFile(file)
	switch {
	case err != nil:
		t.Error(err)
	case string(got) == want:
	case *updateReference:
		if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
			t.Error(err)
		}
	default:
		t.Errorf("%s is out of date: run `make docs`", file)
	}
}

// structNamed returns the struct type that the file declares under that name, or nil.
func structNamed(file *ast.File, name string) *ast.StructType {
	for node := range ast.Preorder(file) {
		if spec, ok := node.(*ast.TypeSpec); ok && spec.Name.Name == name {
			found, _ := spec.Type.(*ast.StructType)
			return found
		}
	}
	return nil
}

func configKeys(t *testing.T, file *ast.File, of *ast.StructType, prefix string) (keys []configKey) {
	t.Helper()
	for _, field := range of.Fields.List {
		if field.Tag == nil {
			continue
		}
		name := prefix + reflect.StructTag(strings.Trim(field.Tag.Value, "`")).Get("key")
		section, _ := field.Type.(*ast.StructType)
		if named, ok := field.Type.(*ast.Ident); ok {
			section = structNamed(file, named.Name)
		}
		if section != nil {
			keys = append(keys, configKeys(t, file, section, name+".")...)
			continue
		}
		key := parseConfigComment(name, field.Doc.Text())
		if key.description == "" {
			t.Errorf("%s: the key %s has no description: write a comment above its field", file.Name, name)
		}
		if key.example == "" {
			t.Errorf("%s: the comment of the key %s needs a literal default or a line \"Example: VALUE\"", file.Name, name)
		}
		keys = append(keys, key)
	}
	return keys
}

func parseConfigComment(name, comment string) configKey {
	key := configKey{name: name}
	var words []string
	for line := range strings.Lines(comment) {
		label, value, _ := strings.Cut(strings.TrimSpace(line), ": ")
		switch label {
		case "Default":
			key.fallback = value
		case "Example":
			key.example = value
		default:
			words = append(words, strings.Fields(line)...)
		}
	}
	key.description = strings.Join(words, " ")
	if literal := codeSpan.FindStringSubmatch(key.fallback); literal != nil && key.example == "" {
		key.example = literal[1]
	}
	return key
}

func configTable(title string, keys []configKey) string {
	var b strings.Builder
	fmt.Fprintf(&b, "\n## %s\n\n| Key | Default | Description |\n|---|---|---|\n", title)
	for _, key := range keys {
		description := pageName.ReplaceAllString(key.description, "[$1.md](../$1.md$2)")
		fmt.Fprintf(&b, "| `%s` | %s | %s |\n", key.name, cmp.Or(key.fallback, "none"), description)
	}
	return b.String()
}

// configExample renders a file of comments only: "## " starts prose, and "# " a setting.
func configExample(command string, keys []configKey) string {
	var b strings.Builder
	fmt.Fprintf(&b, exampleHeader, command)
	current := ""
	for _, key := range keys {
		b.WriteString("\n")
		name, indent := key.name, ""
		if section, below, ok := strings.Cut(key.name, "."); ok {
			if section != current {
				fmt.Fprintf(&b, "# %s:\n", section)
			}
			current, name, indent = section, below, "  "
		}
		text := key.description
		if key.fallback != "" && key.fallback != "`"+key.example+"`" {
			text += " Default: " + key.fallback + "."
		}
		text = pageName.ReplaceAllString(text, `"slipway docs $1$2"`)
		text = pageLink.ReplaceAllString(text, `$1 ("slipway docs $2$3")`)
		line := "##" + indent
		for _, word := range exampleWord.FindAllString(strings.ReplaceAll(text, "`", ""), -1) {
			if len(line)+1+len(word) > exampleWidth {
				b.WriteString(line + "\n")
				line = "##" + indent
			}
			line += " " + word
		}
		fmt.Fprintf(&b, "%s\n# %s%s: %s\n", line, indent, name, key.example)
	}
	return b.String()
}
