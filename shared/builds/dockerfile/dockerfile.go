// Package dockerfile reads the outline of a Dockerfile. Unlike BuildKit's parser it never fails, because the
// build reports errors, and the engine's version or another frontend decides what is valid.
package dockerfile

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
)

// File is a parsed Dockerfile.
type File struct {
	Lines      []string
	Directives []Instruction // the leading "# keyword=text" lines
	Globals    []Instruction // before the first FROM
	Stages     []Stage
}

// Stage is a FROM instruction with those that follow it.
type Stage struct {
	Name         string        // in lowercase; empty without AS
	Base         string        // not expanded
	Instructions []Instruction // the first is FROM
}

// Instruction is one logical line.
type Instruction struct {
	Keyword     string // in uppercase
	Text        string // on one line, without the keyword and heredoc bodies
	First, Last int    // line numbers
}

// HasHeredoc reports whether the instruction appears to open a heredoc.
func (in Instruction) HasHeredoc() bool { return heredoc.MatchString(in.Text) }

var (
	directive = regexp.MustCompile(`^#\s*([A-Za-z]+)\s*=\s*(\S*)`)
	heredoc   = regexp.MustCompile(`(?:^|\s)\d*<<-?["']?([^\s"'<]+)`)
	variable  = regexp.MustCompile(`\$(?:(\w+)|\{(\w+)(?:(:?)([-+?])([^}]*))?\})`)
	unquote   = strings.NewReplacer(`"`, "", `'`, "")
)

// Parse splits a Dockerfile into stages and instructions.
func Parse(text string) File {
	f := File{Lines: strings.Split(strings.TrimPrefix(text, "\ufeff"), "\n")}
	escape := `\`
	for i, line := range f.Lines {
		m := directive.FindStringSubmatch(line)
		if m == nil {
			break
		}
		f.Directives = append(f.Directives, Instruction{Keyword: strings.ToUpper(m[1]), Text: m[2], First: i + 1, Last: i + 1})
		if strings.EqualFold(m[1], "escape") && m[2] == "`" {
			escape = m[2]
		}
	}
	for in := f.after(0, escape); in.Last > 0; in = f.after(in.Last, escape) {
		switch {
		case in.Keyword == "":
		case in.Keyword == "FROM":
			f.Stages = append(f.Stages, newStage(in))
		case len(f.Stages) == 0:
			f.Globals = append(f.Globals, in)
		default:
			last := &f.Stages[len(f.Stages)-1]
			last.Instructions = append(last.Instructions, in)
		}
	}
	return f
}

// after returns the first instruction after a line number, or the zero Instruction.
func (f File) after(number int, escape string) (in Instruction) {
	var joined strings.Builder
	for more := true; more && number < len(f.Lines); number++ {
		line := strings.TrimRight(f.Lines[number], " \t\r")
		if line == "" || strings.HasPrefix(strings.TrimSpace(line), "#") {
			continue
		}
		in.Last = number + 1
		in.First = cmp.Or(in.First, in.Last)
		line, more = strings.CutSuffix(line, escape)
		joined.WriteString(line)
	}
	words := strings.Fields(joined.String())
	if len(words) == 0 {
		return in
	}
	in.Keyword = strings.ToUpper(words[0])
	in.Text = strings.Join(words[1:], " ")
	if slices.Contains([]string{"RUN", "COPY", "ADD", "ONBUILD"}, in.Keyword) {
		for _, m := range heredoc.FindAllStringSubmatch(in.Text, -1) {
			// Without a terminator the index is -1: it was a shift operator, or BuildKit reports it.
			in.Last += 1 + slices.IndexFunc(f.Lines[in.Last:], func(line string) bool { return strings.Trim(line, "\t\r") == m[1] })
		}
	}
	return in
}

func newStage(from Instruction) Stage {
	s := Stage{Instructions: []Instruction{from}}
	words := slices.DeleteFunc(strings.Fields(from.Text), func(word string) bool { return strings.HasPrefix(word, "--") })
	if len(words) > 0 {
		s.Base = words[0]
	}
	if len(words) == 3 && strings.EqualFold(words[1], "as") {
		s.Name = strings.ToLower(words[2])
	}
	return s
}

// Expand replaces variables and removes quotes. exact is false if BuildKit may compute another result,
// as it can for escapes, patterns, nested variables and operators other than ":-" and ":+".
func Expand(text string, lookup func(name string) string) (result string, exact bool) {
	exact = !strings.ContainsAny(text, "\\`") && !strings.Contains(variable.ReplaceAllString(text, ""), "$")
	result = variable.ReplaceAllStringFunc(text, func(use string) string {
		m := variable.FindStringSubmatch(use)
		colon, operator, operand := m[3], m[4], m[5]
		if !slices.Contains([]string{"", ":-", ":+"}, colon+operator) || strings.Contains(operand, "$") {
			exact = false
		}
		value := lookup(m[1] + m[2])
		useDefault := operator == "-" && value == ""
		useAlternative := operator == "+" && value != ""
		if useDefault || useAlternative {
			value, _ = Expand(operand, lookup)
		}
		return value
	})
	return unquote.Replace(result), exact
}
