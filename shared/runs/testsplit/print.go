package testsplit

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
)

// maxSummarized is how many shards the summary lists beside the caller's.
const maxSummarized = 16

// plan is the output of -o json.
type plan struct {
	ShardIndex  int      `json:"shard_index"`
	ShardCount  int      `json:"shard_count"`
	Tests       []string `json:"tests"` // of the caller's shard
	TotalTests  int      `json:"total_tests"`
	TimedTests  int      `json:"timed_tests"`
	HistoryRuns []string `json:"history_runs"`
	Note        string   `json:"note,omitempty"`
	Shards      []share  `json:"shards"`
}

type share struct {
	Tests           []string `json:"tests"`
	ExpectedSeconds float64  `json:"expected_seconds"`
}

func planOf(list []test, req Request, a Answer) plan {
	p := plan{
		ShardIndex: a.Index, ShardCount: a.Count, TotalTests: len(list), TimedTests: a.Timed,
		HistoryRuns: append([]string{}, a.From...), Note: a.Note, Shards: make([]share, a.Count),
	}
	for i := range p.Shards {
		p.Shards[i].Tests = []string{}
	}
	for i, millis := range a.Millis {
		p.Shards[i].ExpectedSeconds = float64(millis) / 1000
	}
	for _, t := range list {
		i, _ := slices.BinarySearch(req.Tests, t.key)
		s := &p.Shards[a.Shards[i]]
		s.Tests = append(s.Tests, t.name)
	}
	p.Tests = p.Shards[a.Index].Tests
	return p
}

// summarize describes the plan for the step's log.
func (p plan) summarize(w io.Writer) {
	if p.TimedTests == 0 {
		fmt.Fprintf(w, "split %s by count: %s\n", countTests(p.TotalTests), p.Note)
	} else {
		fmt.Fprintf(w, "split %s by duration: %d timed in %s, %d without a duration\n",
			countTests(p.TotalTests), p.TimedTests, strings.Join(p.HistoryRuns, ", "), p.TotalTests-p.TimedTests)
	}
	for i, s := range p.Shards {
		if i >= maxSummarized && i != p.ShardIndex {
			continue
		}
		line := fmt.Sprintf("  shard %d: %s", i, countTests(len(s.Tests)))
		if p.TimedTests > 0 {
			expected := time.Duration(s.ExpectedSeconds * float64(time.Second))
			line += ", about " + expected.Round(100*time.Millisecond).String()
		}
		if i == p.ShardIndex {
			line += " (this shard)"
		}
		fmt.Fprintln(w, line)
	}
}

func countTests(n int) string {
	if n == 1 {
		return "1 test"
	}
	return fmt.Sprintf("%d tests", n)
}

func (c *Command) print(p plan) error {
	if c.Output == "json" {
		enc := json.NewEncoder(c.Stdout)
		enc.SetIndent("", "  ")
		enc.SetEscapeHTML(false)
		return enc.Encode(p)
	}
	end := "\n"
	if c.Null {
		end = "\x00"
	}
	out := bufio.NewWriter(c.Stdout)
	for _, name := range p.Tests {
		if c.Regexp {
			name = quoteRegexp(name)
		}
		if c.GlobEscape {
			name = quoteGlob(name)
		}
		_, _ = out.WriteString(name + end) // Flush returns the error
	}
	return out.Flush()
}

// quoteRegexp returns a regular expression for a name, or for a path that ends with it. It avoids
// the package regexp, which the init cannot afford.
func quoteRegexp(name string) string {
	quoted := []byte("(^|/)")
	for _, c := range []byte(strings.TrimPrefix(name, "./")) {
		if strings.IndexByte(`\.+*?()|[]{}^$`, c) >= 0 {
			quoted = append(quoted, '\\')
		}
		quoted = append(quoted, c)
	}
	return string(quoted) + "$"
}

// quoteGlob returns a glob for a path. Node.js reads a backslash as a separator, and expands braces
// even within a class, so only a wildcard can match those.
func quoteGlob(name string) string {
	var quoted []byte
	for _, c := range []byte(name) {
		switch c {
		case '*', '?', '[', '(':
			quoted = append(quoted, '[', c, ']')
		case '{', '}', '\\':
			quoted = append(quoted, '?')
		default:
			quoted = append(quoted, c)
		}
	}
	return string(quoted)
}
