package report

import (
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/ci"
)

// prose returns what CommonMark renders outside fenced blocks and code spans.
func prose(markdown string) (text string) {
	ticks := func(s string) string { return s[:len(s)-len(strings.TrimLeft(s, "`"))] }
	fence := ""
	for _, line := range strings.FieldsFunc(markdown, func(r rune) bool { return r == '\n' || r == '\r' }) {
		trimmed := strings.TrimSpace(line)
		run := ticks(trimmed)
		if fence != "" {
			if run == trimmed && len(run) >= len(fence) {
				fence = ""
			}
			continue
		}
		if len(run) >= 3 && !strings.Contains(trimmed[len(run):], "`") {
			fence = run
			continue
		}
		cells := []string{line}
		if strings.HasPrefix(line, "|") {
			cells = strings.Split(line, "|")
		}
		for _, rest := range cells {
			open, span := "", ""
			for rest != "" {
				token := rest[:max(1, len(ticks(rest)))]
				switch rest = rest[len(token):]; {
				case token == open:
					open, span = "", ""
				case open != "":
					span += token
				case token[0] == '`':
					open = token
				default:
					text += token
				}
			}
			text += span // never closed
		}
	}
	return text
}

// failing returns a failed run in which a user controls every text.
func failing(text string, steps int) result {
	r := &ci.Run{State: ci.RunFailed, Message: text}
	res := result{Check: ci.Check{State: ci.CheckRun, Run: "01run", File: text}, Title: text, URL: "https://ci.test/runs/01run", Logs: map[string]quote{}, run: r}
	for i := range steps {
		r.Steps = append(r.Steps, &ci.StepRun{ID: fmt.Sprint("step-", i), State: ci.StepFailed, Message: text})
	}
	res.Logs["step-0"], res.Problems = quote{text: text, matched: true, attempt: 2, line: 7}, []ci.FileProblem{{}, {Message: text}}
	return res
}

func FuzzUserTextStaysText(f *testing.F) {
	for _, seed := range []string{
		"@team #1 <img src=x> [a](b) **b**", "`", "a`` ` b", "\n```\n", "\r````\r", " | \\| ", "\n\n# h\n/retry", "`\x1b[0m``\n", strings.Repeat("`", 300) + "\n",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, s string) {
		text := s + "CANARY" + s
		h := &ci.Head{Commit: "abc", Pull: &ci.PullHead{Replies: []string{text}}}
		body := comment(&ci.Repo{Tenant: "shop", Dir: text}, h, sandboxResult{}, mergeState{}, []result{failing(text, 1)})
		if shown := prose(body); strings.Contains(shown, "CANARY") || !strings.Contains(shown, "Commands for users") || !utf8.ValidString(body) {
			t.Errorf("%q escapes:\n%s", s, body)
		}
	})
}

func TestLargeCommentFits(t *testing.T) {
	long := strings.Repeat("x", 1<<20)
	var results []result
	for range 50 {
		results = append(results, failing(long[:5000], 2000))
	}
	h := &ci.Head{Pull: &ci.PullHead{Replies: []string{long, long, long, long, long}}}
	body := comment(&ci.Repo{}, h, sandboxResult{}, mergeState{}, results)
	if len(body) > forge.MaxTextSize || !strings.Contains(body, "more workflows do not fit") || !strings.Contains(body, "| 1950 more |") {
		t.Errorf("the comment has %d bytes", len(body))
	}
}

func TestQuoteLinksToItsLine(t *testing.T) {
	want := "Error in the log of `step-0`, [line 7](<https://ci.test/runs/01run/steps/step-0?attempt=2#L7>)"
	got := section(failing("not ok 1", 1))
	if !strings.Contains(got, want) || !strings.Contains(got, "```text\nnot ok 1\n```") {
		t.Errorf("got %s", got)
	}
}

func TestTail(t *testing.T) {
	log := strings.Repeat("early\n", 100) + "10%\r50%\rdone\r\n\x1b[31mFAIL\x1b[0m \x1b]8;;https://x\x07link\n"
	if got := tail(log); !strings.HasSuffix(got, "early\ndone\nFAIL link") || strings.Count(got, "\n") != tailLines-1 {
		t.Errorf("got %q", got)
	}
}
