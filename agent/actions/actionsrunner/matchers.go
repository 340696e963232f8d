package actionsrunner

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// maxMatchedLine keeps minified output from slowing the job down.
const maxMatchedLine = 4 << 10

var colorCode = regexp.MustCompile(`\x1b\[[0-9;]*m`)

// matcher is a problem matcher, which turns consecutive lines of a tool's output into annotations.
type matcher struct {
	Owner    string
	Severity string
	FromPath string
	Pattern  []struct {
		Regexp string
		// These are numbers of groups in Regexp.
		File, FromPath, Line, Column, Severity, Code, Message int
		// Loop lets the last pattern match any number of lines.
		Loop bool
	}

	compiled []*regexp.Regexp
	next     int               // the pattern for the next line
	found    map[string]string // by the patterns before it
}

func (l *jobLog) addMatchers(file string) error {
	file = l.paths.toHost(file)
	if !filepath.IsAbs(file) {
		file = filepath.Join(l.workspace, file)
	}
	data, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	var config struct{ ProblemMatcher []*matcher }
	if err := json.Unmarshal(data, &config); err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	for _, m := range config.ProblemMatcher {
		if m == nil || len(m.Pattern) == 0 {
			return fmt.Errorf("%s: a matcher has no pattern", file)
		}
		for _, p := range m.Pattern {
			compiled, err := regexp.Compile(p.Regexp)
			if err != nil {
				return fmt.Errorf("%s: %w", m.Owner, err)
			}
			m.compiled = append(m.compiled, compiled)
		}
		l.removeMatcher(m.Owner)
		l.matchers = append(l.matchers, m)
	}
	return nil
}

func (l *jobLog) removeMatcher(owner string) {
	l.matchers = slices.DeleteFunc(l.matchers, func(m *matcher) bool { return strings.EqualFold(m.Owner, owner) })
}

// match passes a line of output to the matchers. The first that completes a problem annotates it.
func (l *jobLog) match(line string) {
	if len(l.matchers) == 0 || len(line) > maxMatchedLine {
		return
	}
	line = colorCode.ReplaceAllString(line, "")
	for _, m := range l.matchers {
		problem := m.feed(line)
		if strings.TrimSpace(problem["message"]) == "" {
			continue
		}
		from := cmp.Or(problem["from"], m.FromPath)
		if file := problem["file"]; from != "" && file != "" && !filepath.IsAbs(file) {
			problem["file"] = filepath.Join(filepath.Dir(from), file)
		}
		if level := strings.ToLower(cmp.Or(problem["severity"], m.Severity, "error")); slices.Contains(levels, level) {
			l.annotate(level, problem["message"], problem)
		}
		return
	}
}

var levels = []string{"error", "warning", "notice"}

// feed returns the properties of the problem that line completes, or nil.
func (m *matcher) feed(line string) map[string]string {
	groups := m.compiled[m.next].FindStringSubmatch(line)
	if groups == nil {
		if m.next == 0 {
			return nil
		}
		m.next, m.found = 0, nil
		return m.feed(line)
	}
	p, problem := m.Pattern[m.next], map[string]string{}
	maps.Copy(problem, m.found)
	for name, group := range map[string]int{
		"file": p.File, "from": p.FromPath, "line": p.Line, "col": p.Column, "severity": p.Severity, "title": p.Code, "message": p.Message,
	} {
		if group > 0 && group < len(groups) {
			problem[name] = groups[group]
		}
	}
	switch {
	case m.next < len(m.Pattern)-1:
		m.next, m.found = m.next+1, problem
		return nil
	case !p.Loop:
		m.next, m.found = 0, nil
	}
	return problem
}
