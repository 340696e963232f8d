package dependson

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestParse(t *testing.T) {
	t.Parallel()
	repos := []*ci.Repo{
		{ID: "a", Forge: "hub", ForgeID: 1, Name: "acme/web", WebURL: "https://hub.test/acme/web"},
		{ID: "b", Forge: "hub", ForgeID: 2, Name: "acme/api", WebURL: "https://hub.test/acme/api", FormerNames: []string{"acme/old", "acme/lib"}},
		{ID: "c", Forge: "tea", ForgeID: 3, Name: "acme/api", WebURL: "http://tea.test:3000/git/acme/api"},
		{ID: "d", Forge: "hub", ForgeID: 4, Name: "acme/lib", WebURL: "https://hub.test/acme/lib"},
		{ID: "e", Name: "https://plain.test/x", WebURL: "https://plain.test/x"},
	}
	const api = "https://hub.test/acme/api/pull/7"
	for _, tt := range []struct{ name, text, want string }{
		{"a URL", "Text\n\nDepends-On: " + api, "2#7"},
		{"CRLF", "Text\r\ndepends-on:" + api + "\r\nMore\r\n", "2#7"},
		{"Gitea below a path", "Depends-On: http://tea.test:3000/git/acme/api/pulls/8/files", "3#8"},
		{"a comment's URL in other case", "Depends-On: https://HUB.test/Acme/API/pull/7#issuecomment-1", "2#7"},
		{"Markdown", "- **Depends-On:** [the API](" + api + "), <https://hub.test/acme/web/pull/2>.", "2#7 1#2"},
		{"short forms", "Depends-On: #3, acme/api#4 (for the new field)", "1#3 2#4"},
		{"task and numbered lists", "- [ ] Depends-On: #1\n* [x] Depends-On: #2\n3. Depends-On: #3", "1#1 1#2 1#3"},
		{"a space in the key", "Depends on: acme/api#4", "2#4"},
		{"a list below the key", "Depends-On:\n\n- #1\n- [the API](" + api + ")\n\nRelated:\n- #9", "1#1 2#7"},
		{"a template's next list", "Depends-On:\n- [ ] Fixes #9", ""},
		{"a repetition", "Depends-On: " + api + "\nDepends-On: acme/api#7", "2#7"},
		{"a former name", "Depends-On: https://hub.test/acme/old/pull/7", "2#7"},
		{"a name that was taken over", "Depends-On: acme/lib#1", "4#1"},
		{"a template", "Depends-On:\n<!--\nDepends-On: URL\n-->\nDepends-On: <!-- URL -->", ""},
		{"code, a quotation and prose", "```\nDepends-On: #1\n```\n> Depends-On: #2\nDepends on: the weather\nDepends-On: #3", "1#3 warning"},
		{"a shorter fence in a block", "````\n```\n````\nDepends-On: #3", "1#3"},
		{"an example in a nested block", "````\n```\nDepends-On: #1\n```\n````", ""},
		{"a fence with a language in a block", "```\n```go\n```\nDepends-On: #3", "1#3"},
		{"a fence in a comment", "<!--\n```\n-->\nDepends-On: #3", "1#3"},
		{"a block in a list", "- ```\n  Depends-On: #1\n  ```\n\nDepends-On: #3", "1#3"},
		{"an indented fence", "    ```\n\nDepends-On: #3", "1#3"},
		{"a block with CRLF", "```\r\nDepends-On: #1\r\n```\r\nDepends-On: #3\r\n", "1#3"},
		{"an unclosed block", "```\nlog\n\nDepends-On: #3", "warning"},
		{"an unclosed comment", "<!-- note\n\nDepends-On: #3", "warning"},
		{"no colon", "Depends-On acme/api#1", `"Depends-On acme/api#1" needs a colon after Depends-On`},
		{"a sentence", "This depends on acme/api#1.", "warning"},
		{"a sentence that repeats a line", "This depends on acme/api#1.\nDepends-On: acme/api#1", "2#1"},
		{"a heading", "## Depends on\n\n- acme/api#1\n- #2\n\n## Related\n- #9", "warning warning"},
		{"misspelled keys", "Depend-On: #1\nDependsOn: #2\nDepends_On: #3\nDepnds-On: #4\nDepends: #5", "warning warning warning warning warning"},
		{"a value on the next line", "Depends-On:\nacme/api#1", "warning"},
		{"a wrapped value", "Depends-On: #1,\n  #2", "1#1 warning"},
		{"similar words", "Deployed on staging, see #1\nDeprecation of #2\nFixes #3, which depends on timing", ""},
		{"deep nesting", strings.Repeat("> ", 300) + "\nDepends-On: #1", "the description is too long or too deeply nested to read its Depends-On lines"},
		{"after inline code", "```make``` and `<!--`\nDepends-On: #3", "1#3"},
		{"an issue", "Depends-On: https://hub.test/acme/api/issues/7", `Depends-On: "https://hub.test/acme/api/issues/7" is not the URL of a pull request`},
		{"no reference", "Depends-On: the API", `Depends-On: "the API" is not the URL of a pull request`},
		{"a mistake after a URL", "Depends-On: " + api + " #x", `2#7 Depends-On: "#x" is not the URL of a pull request`},
		{"an unlinked repository", "Depends-On: acme/other#1", `Depends-On: "acme/other#1" is not in a linked repository`},
		{"plain git", "Depends-On: https://plain.test/x/pull/1", `Depends-On: "https://plain.test/x/pull/1" is not in a linked repository`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var got []string
			for _, d := range Parse(repos, repos[0], tt.text) {
				if d.Problem == "" {
					d.Problem = fmt.Sprint(d.Pull.ForgeID, "#", d.Pull.Number)
				}
				if d.Warning {
					d.Problem = "warning"
				}
				got = append(got, d.Problem)
			}
			if strings.Join(got, " ") != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
	many := "Depends-On:"
	for i := range 100 {
		many += fmt.Sprint(" #", i+1)
	}
	list := Parse(repos, repos[0], many)
	if len(list) != state.MaxDependencies+1 || !strings.Contains(list[state.MaxDependencies].Problem, "more than 20") {
		t.Errorf("100 entries give %v", list)
	}
}

// FuzzParse checks that no text hides a later line silently, and that a code block hides all of its own.
func FuzzParse(f *testing.F) {
	for _, seed := range []string{"````\n```\n````", "<!--", "- ~~~\n\t~~~", "a <!-- b\nc --> `d`", "Depends on\n- #1", "<pre>\n<!--", "Depends-On: [a](#2)"} {
		f.Add(seed)
	}
	repos := []*ci.Repo{{ID: "a", Forge: "hub", ForgeID: 1, Name: "acme/web"}}
	closesGate := func(d state.Dependency) bool { return d.Problem != "" && !d.Warning }
	f.Fuzz(func(t *testing.T, text string) {
		list := Parse(repos, repos[0], text+"\n\nDepends-On: #4242")
		named := slices.ContainsFunc(list, func(d state.Dependency) bool { return d.Pull.Number == 4242 || strings.Contains(d.Problem, "#4242") })
		if !named && len(list) <= state.MaxDependencies && !slices.ContainsFunc(list, closesGate) {
			t.Errorf("the last line is ignored silently: %v", list)
		}
		for i, d := range list {
			if i > state.MaxDependencies || !utf8.ValidString(d.Problem) || (d.Problem == "") == (d.Pull.Number == 0) {
				t.Errorf("entry %d cannot be stored: %+v", i, d)
			}
		}
		fence := strings.Repeat("`", 3+strings.Count(text, "`"))
		for _, d := range Parse(repos, repos[0], fence+"\n"+text+"\nDepends-On: #1\n"+fence) {
			if !strings.HasPrefix(d.Problem, "the description is too long") {
				t.Errorf("a code block gives %+v", d)
			}
		}
	})
}
