package builder

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/builds/dockerfile"
	"github.com/slipway-ci/slipway/shared/ci"
)

// outline is a parsed Dockerfile. BuildKit interprets the file. The builder only needs the
// lines of instructions, which the engine's API does not report, and the images that they name.
type outline struct{ dockerfile.File }

type instruction = dockerfile.Instruction

var (
	variable      = regexp.MustCompile(`\$\{[^}]*\}|\$\w+`)
	variableName  = regexp.MustCompile(`\$\{?(\w+)`)
	clusterFrom   = lazyregexp.New(`(?i)(\bfrom=["']?)` + regexp.QuoteMeta(ci.RegistryHost) + `/`)
	mountsASecret = regexp.MustCompile(`(?i)--mount=\S*type=secret`)
)

func parseDockerfile(text string) *outline { return &outline{dockerfile.Parse(text)} }

// withRegistry returns the lines with the engine's name of the cluster's registry wherever it selects
// an image. Other uses, as in ENV or LABEL, reach the image and stay.
func (d *outline) withRegistry(registry string) []string {
	lines := slices.Clone(d.Lines)
	replace := func(first, last int) {
		for i := first - 1; i < last; i++ {
			lines[i] = strings.ReplaceAll(lines[i], ci.RegistryHost, registry)
		}
	}
	replace(1, len(d.Directives))
	for _, in := range d.Globals {
		if slices.ContainsFunc(declarations(in), func(arg [2]string) bool { return d.selectsImage(arg[0]) }) {
			replace(in.First, in.Last)
		}
	}
	for _, s := range d.Stages {
		replace(s.Instructions[0].First, s.Instructions[0].Last)
		for _, in := range s.Instructions[1:] {
			if !clusterFrom.MatchString(flagsOf(in.Text)) {
				continue
			}
			for i := in.First - 1; i < in.Last; i++ {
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
	if in.Keyword != "ARG" {
		return nil
	}
	for _, word := range strings.Fields(in.Text) {
		name, value, _ := strings.Cut(word, "=")
		args = append(args, [2]string{name, strings.Trim(value, `"'`)})
	}
	return args
}

// selectsImage reports whether FROM uses an argument, directly or through the default of another one.
func (d *outline) selectsImage(arg string) bool {
	used := map[string]bool{}
	note := func(text string) {
		for _, m := range variableName.FindAllStringSubmatch(text, -1) {
			used[m[1]] = true
		}
	}
	for _, s := range d.Stages {
		note(s.Base)
	}
	for _, in := range slices.Backward(d.Globals) {
		for _, declared := range declarations(in) {
			if used[declared[0]] {
				note(declared[1])
			}
		}
	}
	return used[arg]
}

// instructions returns all instructions in order.
func (d *outline) instructions() []instruction {
	all := slices.Clone(d.Globals)
	for _, s := range d.Stages {
		all = append(all, s.Instructions...)
	}
	return all
}

// stageNamed returns a stage by its name in BuildKit's progress, which is empty if there is only one.
func (d *outline) stageNamed(name string) *dockerfile.Stage {
	for i := range d.Stages {
		if s := &d.Stages[i]; len(d.Stages) == 1 || s.Name == name || s.Name == "" && name == "stage-"+strconv.Itoa(i) {
			return s
		}
	}
	return nil
}

// locate returns the instruction of a build step, or nil. BuildKit shows an instruction with its variables
// expanded and numbers only some kinds, so the text decides, and the number breaks ties.
func (d *outline) locate(s step) *instruction {
	st := d.stageNamed(s.stage)
	if st == nil {
		return nil
	}
	var best *instruction
	bestCost, following := 0, 0
	for i := len(st.Instructions) - 1; i >= 0; i-- {
		in := &st.Instructions[i]
		if in.Keyword == s.keyword {
			cost := max(following-(s.total-s.index), s.total-s.index-following)
			if !expandsTo(in, s.text) {
				cost += 2 * (len(st.Instructions) + s.total)
			}
			if best == nil || cost < bestCost {
				best, bestCost = in, cost
			}
		}
		if slices.Contains([]string{"RUN", "COPY", "ADD", "WORKDIR"}, in.Keyword) {
			following++
		}
	}
	return best
}

var unquote = strings.NewReplacer(" ", "", "\t", "", `"`, "", "'", "", `\`, "")

// expandsTo reports whether shown can be the instruction with its variables expanded and its quotes removed.
func expandsTo(in *instruction, shown string) bool {
	parts := variable.Split(unquote.Replace(in.Text), -1)
	rest, ok := strings.CutPrefix(unquote.Replace(shown), parts[0])
	for _, part := range parts[1:] {
		if ok {
			_, rest, ok = strings.Cut(rest, part)
		}
	}
	return ok && (rest == "" || len(parts) > 1 || in.HasHeredoc())
}
