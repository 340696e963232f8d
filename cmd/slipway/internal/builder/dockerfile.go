package builder

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// dockerfile is the outline of a Dockerfile. BuildKit interprets the file. The builder only needs the
// lines of instructions, which the engine's API does not report, and the images that they name.
type dockerfile struct {
	lines   []string
	globals []instruction // before the first FROM
	stages  []stage
}

type stage struct {
	name         string // in lowercase; empty without AS
	base         string
	instructions []instruction // the first is FROM
}

type instruction struct {
	keyword     string // in uppercase
	text        string // on one line, without the keyword and heredoc bodies
	first, last int    // line numbers
}

var (
	directive     = regexp.MustCompile(`^#\s*([A-Za-z]+)\s*=\s*(\S*)`)
	heredoc       = regexp.MustCompile(`(?:^|\s)\d*<<-?["']?([^\s"'<]+)`)
	variable      = regexp.MustCompile(`\$\{[^}]*\}|\$\w+`)
	variableName  = regexp.MustCompile(`\$\{?(\w+)`)
	clusterFrom   = regexp.MustCompile(`(?i)(\bfrom=["']?)` + regexp.QuoteMeta(ci.RegistryHost) + `/`)
	mountsASecret = regexp.MustCompile(`(?i)--mount=\S*type=secret`)
)

func parseDockerfile(text string) *dockerfile {
	d := &dockerfile{lines: strings.Split(strings.TrimPrefix(text, "\ufeff"), "\n")}
	escape := `\`
	for _, line := range d.lines {
		m := directive.FindStringSubmatch(line)
		if m == nil {
			break
		}
		if strings.EqualFold(m[1], "escape") && m[2] == "`" {
			escape = m[2]
		}
	}
	for next := 0; next < len(d.lines); {
		var in instruction
		switch in, next = d.readInstruction(next, escape); {
		case in.keyword == "":
		case in.keyword == "FROM":
			d.stages = append(d.stages, newStage(in))
		case len(d.stages) == 0:
			d.globals = append(d.globals, in)
		default:
			last := &d.stages[len(d.stages)-1]
			last.instructions = append(last.instructions, in)
		}
	}
	return d
}

// readInstruction returns the first instruction at or after an index of lines, and the index after it.
func (d *dockerfile) readInstruction(next int, escape string) (instruction, int) {
	var in instruction
	var joined strings.Builder
	for more := true; more && next < len(d.lines); {
		line := strings.TrimRight(d.lines[next], " \t\r")
		if next++; line == "" || strings.HasPrefix(strings.TrimSpace(line), "#") {
			continue
		}
		if in.last = next; in.first == 0 {
			in.first = next
		}
		line, more = strings.CutSuffix(line, escape)
		joined.WriteString(line)
	}
	words := strings.Fields(joined.String())
	if len(words) == 0 {
		return in, next
	}
	in.keyword, in.text = strings.ToUpper(words[0]), strings.Join(words[1:], " ")
	if in.keyword == "RUN" || in.keyword == "COPY" || in.keyword == "ADD" {
		for _, m := range heredoc.FindAllStringSubmatch(in.text, -1) {
			// Without a terminator it was a shift operator, or BuildKit reports it.
			if end := slices.IndexFunc(d.lines[next:], func(line string) bool { return strings.Trim(line, "\t\r") == m[1] }); end >= 0 {
				next += end + 1
				in.last = next
			}
		}
	}
	return in, next
}

func newStage(from instruction) stage {
	s := stage{instructions: []instruction{from}}
	words := slices.DeleteFunc(strings.Fields(from.text), func(word string) bool { return strings.HasPrefix(word, "--") })
	if len(words) > 0 {
		s.base = words[0]
	}
	if len(words) == 3 && strings.EqualFold(words[1], "as") {
		s.name = strings.ToLower(words[2])
	}
	return s
}

// withRegistry returns the lines with the engine's name of the cluster's registry wherever it selects
// an image. Other uses, as in ENV or LABEL, reach the image and stay.
func (d *dockerfile) withRegistry(registry string) []string {
	lines := slices.Clone(d.lines)
	replace := func(first, last int) {
		for i := first - 1; i < last; i++ {
			lines[i] = strings.ReplaceAll(lines[i], ci.RegistryHost, registry)
		}
	}
	for i := 0; i < len(lines) && directive.MatchString(lines[i]); i++ {
		replace(i+1, i+1)
	}
	for _, in := range d.globals {
		if slices.ContainsFunc(declarations(in), func(arg [2]string) bool { return d.selectsImage(arg[0]) }) {
			replace(in.first, in.last)
		}
	}
	for _, s := range d.stages {
		replace(s.instructions[0].first, s.instructions[0].last)
		for _, in := range s.instructions[1:] {
			if !clusterFrom.MatchString(flagsOf(in.text)) {
				continue
			}
			for i := in.first - 1; i < in.last; i++ {
				lines[i] = clusterFrom.ReplaceAllString(lines[i], "${1}"+registry+"/")
			}
		}
	}
	return lines
}

// flagsOf returns the leading flags of an instruction's text.
func flagsOf(text string) string {
	words := strings.Fields(text)
	if end := slices.IndexFunc(words, func(word string) bool { return !strings.HasPrefix(word, "--") }); end >= 0 {
		words = words[:end]
	}
	return strings.Join(words, " ")
}

// declarations returns the names and defaults of an ARG instruction.
func declarations(in instruction) (args [][2]string) {
	if in.keyword != "ARG" {
		return nil
	}
	for _, word := range strings.Fields(in.text) {
		name, value, _ := strings.Cut(word, "=")
		args = append(args, [2]string{name, strings.Trim(value, `"'`)})
	}
	return args
}

// selectsImage reports whether FROM uses an argument, directly or through the default of another one.
func (d *dockerfile) selectsImage(arg string) bool {
	used := map[string]bool{}
	note := func(text string) {
		for _, m := range variableName.FindAllStringSubmatch(text, -1) {
			used[m[1]] = true
		}
	}
	for _, s := range d.stages {
		note(s.base)
	}
	for _, in := range slices.Backward(d.globals) {
		for _, declared := range declarations(in) {
			if used[declared[0]] {
				note(declared[1])
			}
		}
	}
	return used[arg]
}

// instructions returns all instructions in order.
func (d *dockerfile) instructions() []instruction {
	all := slices.Clone(d.globals)
	for _, s := range d.stages {
		all = append(all, s.instructions...)
	}
	return all
}

// stageNamed returns a stage by its name in BuildKit's progress, which is empty if there is only one.
func (d *dockerfile) stageNamed(name string) *stage {
	for i := range d.stages {
		if s := &d.stages[i]; len(d.stages) == 1 || s.name == name || s.name == "" && name == "stage-"+strconv.Itoa(i) {
			return s
		}
	}
	return nil
}

// locate returns the instruction of a build step, or nil. BuildKit shows an instruction with its variables
// expanded and numbers only some kinds, so the text decides, and the number breaks ties.
func (d *dockerfile) locate(s step) *instruction {
	st := d.stageNamed(s.stage)
	if st == nil {
		return nil
	}
	var best *instruction
	bestCost, following := 0, 0
	for i := len(st.instructions) - 1; i >= 0; i-- {
		in := &st.instructions[i]
		if in.keyword == s.keyword {
			cost := max(following-(s.total-s.index), s.total-s.index-following)
			if !expandsTo(in.text, s.text) {
				cost += 2 * (len(st.instructions) + s.total)
			}
			if best == nil || cost < bestCost {
				best, bestCost = in, cost
			}
		}
		if slices.Contains([]string{"RUN", "COPY", "ADD", "WORKDIR"}, in.keyword) {
			following++
		}
	}
	return best
}

var unquote = strings.NewReplacer(" ", "", "\t", "", `"`, "", "'", "", `\`, "")

// expandsTo reports whether shown can be text with its variables expanded and its quotes removed.
func expandsTo(text, shown string) bool {
	parts := variable.Split(unquote.Replace(text), -1)
	rest, ok := strings.CutPrefix(unquote.Replace(shown), parts[0])
	for _, part := range parts[1:] {
		if ok {
			_, rest, ok = strings.Cut(rest, part)
		}
	}
	return ok && (rest == "" || len(parts) > 1 || heredoc.MatchString(text))
}
