package hostnet

import (
	"maps"
	"slices"
	"strings"
)

// IsVariable reports whether an environment variable selects a proxy or a CA.
func IsVariable(name string) bool {
	others := []string{"HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "NO_PROXY", "SSL_CERT_DIR", "GIT_SSL_CAPATH", currentVariable}
	return slices.Contains(CANames, name) || slices.Contains(others, strings.ToUpper(name))
}

// ParseEnviron returns NAME=VALUE pairs by name.
func ParseEnviron(environ []string) map[string]string {
	variables := map[string]string{}
	for _, pair := range environ {
		name, value, _ := strings.Cut(pair, "=")
		variables[name] = value
	}
	return variables
}

// Overlay returns a copy of NAME=VALUE pairs in which variables replace those of the same name.
func Overlay(environ []string, variables map[string]string) []string {
	environ = slices.DeleteFunc(slices.Clone(environ), func(pair string) bool {
		name, _, _ := strings.Cut(pair, "=")
		_, replaced := variables[name]
		return replaced
	})
	for _, name := range slices.Sorted(maps.Keys(variables)) {
		environ = append(environ, name+"="+variables[name])
	}
	return environ
}

// WithProxy adds ProxyVariables to NAME=VALUE pairs.
func (n Network) WithProxy(environ []string, direct ...string) []string {
	return Overlay(environ, n.ProxyVariables(ParseEnviron(environ), direct...))
}
