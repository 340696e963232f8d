package spec

import (
	"cmp"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
)

// This file warns of what works in another CI system and silently does nothing here.

const codeForeign = "foreign_syntax"

const outputHint = "append NAME=VALUE to $SLIPWAY_REPORT_DIR/outputs, and list NAME under outputs"

var (
	foreignVariable = regexp.MustCompile(`\$\{?((?:GITHUB|GITLAB|BUILDKITE|CIRCLE|TRAVIS|DRONE|BITBUCKET|CI|BASH_ENV)[A-Z0-9_]*)(:?[-+=?])?`)
	unexpanded      = regexp.MustCompile(`\{\{.*?\}\}|\$\{?[A-Z][A-Z0-9_]+\}?|\$\(.*?\)`)
)

// foreignSyntax checks each step once: the copies of a matrix share their scripts.
func (p *parser) foreignSyntax() {
	inherited := loopbackEnv(p.w.Env)
	for i := range p.w.Steps {
		s, m := &p.w.Steps[i], p.steps[i].m
		p.lintSystem(m, s)
		if p.steps[i].siblings > 0 {
			continue
		}
		p.foreignScript(m.at("run"), s)
		p.foreignScript(m.at("after"), s)
		p.localServices(m, s, inherited)
		p.runnerVariables(m, s)
		for _, c := range s.Caches {
			for _, key := range append([]string{c.Key}, c.Restore...) {
				if text := unexpanded.FindString(literal(key)); text != "" {
					p.warnf(scalarWith(m.at("cache"), key), codeForeign, "write ${{ hash('FILE') }} or ${{ ref.name }}",
						"%s in a cache key is not expanded, so the key never changes", short(text))
				}
			}
		}
		for _, a := range s.Artifacts {
			if len(a.Paths) > 0 && !slices.ContainsFunc(a.Paths, func(pattern string) bool { return !strings.HasPrefix(pattern, "!") }) {
				p.warnf(firstKey(m, "artifacts", "tests", "annotations"), codePattern, "add a pattern that selects files",
					"%s only excludes, so no file is selected", short(strings.Join(a.Paths, ", ")))
			}
		}
	}
}

// scalarWith returns the first scalar below n that has a value, or n.
func scalarWith(n *yaml.Node, value string) *yaml.Node {
	var found *yaml.Node
	eachScalar(n, func(c *yaml.Node) {
		if found == nil && c.Value == value {
			found = c
		}
	})
	return cmp.Or(found, n)
}

func (p *parser) foreignScript(run *yaml.Node, s *ci.Step) {
	seen := map[string]bool{}
	eachScalar(run, func(n *yaml.Node) {
		if !p.firstSight(n, "run") {
			return
		}
		p.lintPlaceholders(n)
		if at := strings.Index(n.Value, "::set-output "); at >= 0 {
			line, col := p.source.place(n, at)
			p.add(Warning, line, col, codeForeign, outputHint, "::set-output is a command of GitHub Actions and sets nothing")
		}
		if at := strings.Index(n.Value, "::add-mask::"); at >= 0 {
			line, col := p.source.place(n, at)
			p.add(Warning, line, col, codeForeign, "pipe the value into `slipway step mask`", "::add-mask:: is a command of GitHub Actions, and here prints the value")
		}
		for _, at := range foreignVariable.FindAllStringSubmatchIndex(n.Value, -1) {
			name, hasDefault := n.Value[at[2]:at[3]], at[4] >= 0 && n.Value[at[0]+1] == '{'
			if foreignVariables()[name] == "" || hasDefault || seen[name] {
				continue
			}
			seen[name] = true
			inComment := strings.HasPrefix(strings.TrimSpace(n.Value[strings.LastIndexByte(n.Value[:at[0]], '\n')+1:at[0]]), "#")
			if !inComment && !hasCredential(s, name) && s.Env[name] == "" && p.w.Env[name] == "" && !strings.Contains(s.Run, name+"=") {
				line, col := p.source.place(n, at[0])
				p.add(Warning, line, col, codeForeign, foreignVariables()[name], "nothing sets $%s, a variable of another CI system", name)
			}
		}
	})
}

// runnerVariables warns, once for each name, of the variables that configure GitLab's runner and have no effect here.
func (p *parser) runnerVariables(m *mapping, s *ci.Step) {
	value := func(name string) string { return cmp.Or(s.Env[name], p.w.Env[name]) }
	warn := func(name, problem, hint string) {
		if p.firstSight(&yaml.Node{}, name) {
			p.warnf(scalarWith(m.node, name), codeForeign, hint, "%s %s", name, problem)
		}
	}
	const ignored = "is a setting of GitLab, and does not change the checkout"
	if !s.Checkout.Disabled {
		if !s.Checkout.Submodules && slices.Contains([]string{"normal", "recursive"}, value("GIT_SUBMODULE_STRATEGY")) {
			warn("GIT_SUBMODULE_STRATEGY", ignored, "write checkout: { submodules: true }")
		}
		if value("GIT_STRATEGY") == "none" {
			warn("GIT_STRATEGY", ignored, "write checkout: false")
		}
		if !slices.Contains([]string{"", strconv.Itoa(s.Checkout.Depth)}, value("GIT_DEPTH")) {
			warn("GIT_DEPTH", ignored, "use checkout.depth")
		}
	}
	if strings.HasPrefix(value("DOCKER_HOST"), "tcp://docker:") {
		warn("DOCKER_HOST", "names the docker:dind service of another CI system", "remove it, and set docker: private")
	}
}

// hasCredential reports whether a secret or an ID token sets a variable.
func hasCredential(s *ci.Step, name string) bool {
	for _, secret := range s.Secrets {
		if secret.Env == name {
			return true
		}
	}
	for _, token := range s.IDTokens {
		if token.Env == name {
			return true
		}
	}
	return false
}

// wellKnownServices has, by the name of an image, its port and the prefixes of its clients' variables and URLs.
var wellKnownServices = map[string]struct{ port, clients string }{
	"postgres": {"5432", "pg postgres db_ database_"}, "postgis": {"5432", "pg postgres db_ database_"},
	"mysql": {"3306", "mysql db_ database_"}, "mariadb": {"3306", "mysql mariadb db_ database_"},
	"redis": {"6379", "redis"}, "valkey": {"6379", "redis valkey"}, "mongo": {"27017", "mongo"},
	"rabbitmq": {"5672", "amqp rabbitmq"}, "memcached": {"11211", "memcache"}, "elasticsearch": {"9200", "elastic"},
}

var loopbackAddress = regexp.MustCompile(`\b(?:localhost|127\.0\.0\.1)\b(?::(\d+))?`)

// localServices warns of a step that looks for one of its services on a loopback port that no service has in its ports.
// inherited names the variables of the workflow to check.
func (p *parser) localServices(m *mapping, s *ci.Step, inherited []string) {
	if len(s.Services) == 0 {
		return
	}
	check := func(at *yaml.Node, name, text string) {
		for _, address := range loopbackAddress.FindAllStringSubmatch(text, 8) {
			for _, service := range s.Services {
				if answersLocally(s.Services, service, address[1]) {
					continue
				}
				image, _, _ := strings.Cut(path.Base(service.Image), ":")
				known, port := wellKnownServices[image], address[1]
				forClient := func(prefix string) bool { return strings.HasPrefix(strings.ToLower(name), prefix) }
				byPort := port != "" && (port == known.port || port == strconv.Itoa(service.Ready.TCP))
				if byPort || port == "" && slices.ContainsFunc(words(known.clients), forClient) {
					p.warnf(at, codeForeign, "use the host name "+service.ID, "the service %s is not at %s", service.ID, address[0])
				}
			}
		}
	}
	check(firstKey(m, "run"), "", s.Run)
	for _, name := range loopbackEnv(s.Env) {
		check(scalarWith(cmp.Or(m.at("env"), m.node), s.Env[name]), name, s.Env[name])
	}
	for _, name := range inherited {
		if _, replaced := s.Env[name]; !replaced {
			check(firstKey(m, "services"), name, p.w.Env[name])
		}
	}
}

// answersLocally reports whether a port of localhost leads to one of a step's services. An empty port can be set
// elsewhere, as in PGPORT, so any local port of the wanted service counts.
func answersLocally(all []ci.StepService, wanted ci.StepService, port string) bool {
	if port == "" {
		return len(wanted.Ports) > 0
	}
	number := portNumber(port)
	return slices.ContainsFunc(all, func(service ci.StepService) bool {
		return slices.ContainsFunc(service.Ports, func(p ci.ServicePort) bool { return p.Local == number })
	})
}

// loopbackEnv returns the first few variables that have a loopback address.
func loopbackEnv(env map[string]string) (names []string) {
	for _, name := range slices.Sorted(maps.Keys(env)) {
		if len(names) < 20 && len(env[name]) <= MaxName && loopbackAddress.MatchString(env[name]) {
			names = append(names, name)
		}
	}
	return names
}
