package spec

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

const codeLiteralVariable = "literal_variable"

var shellVariable = regexp.MustCompile(`\$\{?([A-Za-z_][A-Za-z0-9_]*)`)

// literalVariables warns of an env value such as "bin:$PATH", which no shell expands. It knows
// only a few names, because a dollar sign is also common in passwords, patterns and linker flags.
func (p *parser) literalVariables(n *yaml.Node, name, value string) {
	p.lintPlaceholders(n)
	for _, match := range shellVariable.FindAllStringSubmatch(value, -1) {
		hint := foreignVariables()[match[1]]
		if hint != "" {
			p.warnf(n, codeForeign, hint+"; only run expands variables", "nothing sets $%s, a variable of another CI system", match[1])
			return
		}
		if used := match[1]; used == name || used == "PATH" || used == "HOME" || used == "PWD" || strings.HasPrefix(used, "SLIPWAY_") {
			p.warnUnexpanded(used, mention{n, name})
			return
		}
		if p.mentions[match[1]].node == nil {
			p.mentions[match[1]] = mention{n, name}
		}
	}
}

// mention is a variable whose value contains a $NAME.
type mention struct {
	node     *yaml.Node
	variable string
}

// literalOwnVariables extends literalVariables to the variables and secrets that the workflow sets anywhere.
func (p *parser) literalOwnVariables() {
	if len(p.mentions) == 0 {
		return
	}
	set := map[string]string{}
	maps.Copy(set, p.w.Env)
	for i := range p.w.Steps {
		maps.Copy(set, p.w.Steps[i].Env)
		for _, secret := range p.w.Steps[i].Secrets {
			set[secret.Env] = ""
		}
	}
	for _, used := range slices.Sorted(maps.Keys(p.mentions)) {
		_, own := set[used]
		if own {
			p.warnUnexpanded(used, p.mentions[used])
		}
	}
}

func (p *parser) warnUnexpanded(used string, in mention) {
	p.warnf(in.node, codeLiteralVariable, "export "+in.variable+" in run instead", "$%s in the variable %s is not expanded", used, in.variable)
}
