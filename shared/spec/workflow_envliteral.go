package spec

import (
	"regexp"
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
			p.warnf(n, codeLiteralVariable, "export "+name+" in run instead", "$%s in the variable %s is not expanded", used, name)
			return
		}
	}
}
