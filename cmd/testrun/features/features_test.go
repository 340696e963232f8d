package features

import (
	"strings"
	"testing"
)

func mustParse(t *testing.T, text string) *table {
	t.Helper()
	parsed, err := parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return parsed
}

func TestMalformedTable(t *testing.T) {
	for name, tt := range map[string]struct{ text, want string }{
		"unknown feature":     {"# comment\n[backups]", "features.txt:2: invalid header"},
		"unclosed header":     {"[data", "features.txt:1: invalid header"},
		"no header":           {"\nagent", "features.txt:2: agent has no feature"},
		"trailing comment":    {"[data]\nagent # all", `features.txt:2: unknown attribute "#"`},
		"unknown layer":       {"[data]\nagent layer=top", "features.txt:2: unknown layer"},
		"rules for a glob":    {"[data]\nagent/* pure", "features.txt:2: the glob agent/* has attributes"},
		"trailing slash":      {"[data]\nagent/", "features.txt:2: invalid path"},
		"absolute path":       {"[data]\n/agent", "features.txt:2: invalid path"},
		"outside the module":  {"[data]\n../agent", "features.txt:2: invalid path"},
		"unclosed class":      {"[data]\nagent/[a", "features.txt:2: invalid glob"},
		"glob in a directory": {"[data]\n*/backup.go", "features.txt:2: invalid glob */backup.go: only the last"},
		"duplicate":           {"[data]\nagent\nagent", "features.txt:3: agent is already on line 2"},
		"in two features":     {"[data]\nTestE2EUp\n[runs]\nTestE2EUp", "features.txt:4: TestE2EUp is already on line 2"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := parse(tt.text)
			if err == nil || !strings.HasPrefix(err.Error(), tt.want) {
				t.Errorf("got %v, want %s", err, tt.want)
			}
		})
	}
}

func TestPrecedence(t *testing.T) {
	parsed := mustParse(t, `
[cluster]
top
[hosting]
top/state prefixed
top/state/data*
[data]
top/state/database*
[identity]
top/state/databasekeys.go
TestE2EKeys
[actions]
top/job*
[runs]
top/jobs/logs
`)
	for name, tt := range map[string]struct{ path, test, want string }{
		"the directory itself":     {path: "top", want: "cluster"},
		"far below a directory":    {path: "top/a/b/c.go", want: "cluster"},
		"the deeper directory":     {path: "top/state/view.go", want: "hosting"},
		"only complete elements":   {path: "top/statetest/a.go", want: "cluster"},
		"the longer glob":          {path: "top/state/databases.go", want: "data"},
		"a file before a glob":     {path: "top/state/databasekeys.go", want: "identity"},
		"below a directory's glob": {path: "top/jobs/a.go", want: "actions"},
		"deeper than a glob":       {path: "top/jobs/logs/a.go", want: "runs"},
		"a glob has one directory": {path: "top/state/sub/databases.go", want: "hosting"},
		"a file's prefix":          {path: "top/state/aws_roles.go", want: "aws"},
		"a prefix elsewhere":       {path: "top/aws_roles.go", want: "cluster"},
		"a feature's directory":    {path: "agent/data/wal/a.go", want: "data"},
		"an unclean path":          {path: "./top/state/", want: "hosting"},
		"no entry":                 {path: "docs/README.md"},
		"the root":                 {path: "."},
		"a test's own entry":       {path: "top/a_test.go", test: "TestE2EKeys", want: "identity"},
		"a test without an entry":  {path: "top/a_test.go", test: "TestE2EKeysRotate", want: "cluster"},
	} {
		t.Run(name, func(t *testing.T) {
			got := parsed.ofTest(tt.path, tt.test)
			if got != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}

func TestTies(t *testing.T) {
	for name, tt := range map[string]struct {
		text string
		tie  bool
	}{
		"two features":         {text: "[data]\na/bac*\n[runs]\na/*.go", tie: true},
		"one feature":          {text: "[data]\na/bac*\na/*.go"},
		"settled by a glob":    {text: "[data]\na/bac*\n[runs]\na/*.go\na/back*"},
		"settled by its entry": {text: "[data]\na/bac*\n[runs]\na/*.go\na/backup.go"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := mustParse(t, tt.text).match("a/backup.go")
			if (err != nil) != tt.tie {
				t.Errorf("got %v, want a tie: %t", err, tt.tie)
			}
		})
	}
}
