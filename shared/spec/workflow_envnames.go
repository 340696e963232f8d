package spec

import (
	"regexp"
	"strings"

	"go.yaml.in/yaml/v4"
)

// nameRule says which names of environment variables are valid.
type nameRule struct {
	form *regexp.Regexp
	hint string
}

var (
	// shellNames are for steps. A shell cannot read other names, and dash does not pass them on.
	shellNames = nameRule{envName, "letters, digits and _, not starting with a digit"}
	// containerNames are for services. Images such as Elasticsearch's read settings such as discovery.type.
	containerNames = nameRule{regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_.-]*$`), "letters, digits, _, . and -, starting with a letter or _"}
)

func (p *parser) variableName(n *yaml.Node, name string, rule nameRule) bool {
	ok := rule.form.MatchString(name)
	if !ok {
		p.errorf(n, codeValue, rule.hint, "a variable cannot be called %s", short(name))
	}
	return ok
}

// serviceVariable checks a name in the env of a service file.
func (p *parser) serviceVariable(n *yaml.Node, name string) bool {
	if strings.HasPrefix(name, "SLIPWAY_") {
		p.errorf(n, codeValue, "choose another name", "the variable %s is reserved", short(name))
		return false
	}
	return p.variableName(n, name, containerNames)
}
