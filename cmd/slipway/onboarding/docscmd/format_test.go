package docscmd

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/shared/onboarding/manual"
)

func TestFormat(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ markdown, want string }{
		"a heading and a comment": {"## The `cache` key\n\n<!-- generated -->\n\nText.", "## The `cache` key\n\nText.\n"},
		"a flag stays on one line": {
			"A **long** line that\nends with the flag --no-cache, \\* and <NAME>.", "A long line that ends with the flag\n--no-cache, * and <NAME>.\n",
		},
		"links":    {"[Keys](../reference/workflow.md#keys), [ci/files](files.md)", "Keys (reference/workflow#keys), ci/files\n"},
		"an image": {"![A run](../images/run.png)", "Image: A run\n"},
		"code is not wrapped": {
			"```sh\nslipway run --follow --param  name=a-long-value\n\nexit\n```", "    slipway run --follow --param  name=a-long-value\n\n    exit\n",
		},
		"lists": {
			"3. An item that is too long for just one line\n4. Next\n\nText\n\n- One", "3. An item that is too long for just one\n   line\n4. Next\n\nText\n\n- One\n",
		},
		"a narrow table": {"| Key | Default |\n|---|---|\n| `a\\|b` | 1 |", "Key    Default\n`a|b`  1\n"},
		"a wide table": {
			"| Key | Default | Meaning |\n|---|---|---|\n| path | | The directory that is kept between runs |",
			"Key: path\n    Meaning: The directory that is kept\n      between runs\n",
		},
	} {
		t.Run(name, func(t *testing.T) {
			got := format(manual.Page{Name: "ci/caches", Markdown: tt.markdown}, false, 40)
			if got != tt.want {
				t.Errorf("got:\n%s\nwant:\n%s", got, tt.want)
			}
		})
	}
}

func TestColorsEndWithEachLine(t *testing.T) {
	t.Parallel()
	got := format(manual.Page{Markdown: "`slipway run`"}, true, 8)
	if got != "\x1b[36mslipway\x1b[0m\n\x1b[36mrun\x1b[0m\n" {
		t.Errorf("got %q", got)
	}
}

func TestEveryPageIsFormatted(t *testing.T) {
	t.Parallel()
	for _, name := range manual.Names() {
		page, err := manual.Find(name)
		if err != nil {
			t.Fatal(err)
		}
		text := format(page, false, 80)
		if !strings.HasPrefix(text, "# ") || strings.Contains(text, "|---") || strings.Contains(text, ".md)") {
			t.Errorf("%s has no title, or has unformatted Markdown:\n%s", name, text)
		}
	}
}

func TestPager(t *testing.T) {
	for name, tt := range map[string]struct {
		pager, want string
		fails       bool
	}{
		"with arguments": {pager: "tr a-z A-Z", want: "TEXT\n"},
		"turned off":     {pager: "", want: "text\n"},
		"not installed":  {pager: "no-such-pager", want: "text\n"},
		"failing":        {pager: "false", fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("TERM", "xterm")
			t.Setenv("PAGER", tt.pager)
			var out strings.Builder
			err := showInPager(cli.New(nil, &out, &out), "text\n")
			if out.String() != tt.want || (err != nil) != tt.fails {
				t.Errorf("got %q, %v", &out, err)
			}
		})
	}
}
