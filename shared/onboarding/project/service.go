package project

import (
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/spec"
)

// Service is a generated service file.
type Service struct {
	Text string
	// Port is 0 if none was found.
	Port int
	// Notes say what was guessed, and what was left out.
	Notes []string
	// SetUp says how to create the secrets that the file names.
	SetUp []string
}

// ServiceOptions are the facts for a service file that do not come from the project's files.
type ServiceOptions struct {
	Name string
	// Port overrides the port that the project's files suggest, unless it is 0.
	Port int
	// Exposed lists the ports of the built image. Before the build it is nil.
	Exposed []int
}

// Service returns the project's service file. It fails if the Procfile cannot be converted.
func (p *Project) Service(opt ServiceOptions) (*Service, error) {
	if p.procfile.err != nil {
		return nil, p.procfile.err
	}
	s := &Service{}
	var text lines
	text.add("# Check this file with `slipway lint`. `slipway docs reference/service-file` describes every key.")
	text.add("service: %s\n%s", yamlString(opt.Name), p.BuildKey())
	var deploy lines
	var origin string
	if s.Port = opt.Port; s.Port == 0 {
		s.Port, origin = p.port(opt.Exposed)
	}
	if s.Port != 0 {
		deploy.add("  port: %d # the service receives it as PORT, and must listen on 0.0.0.0", s.Port)
		if origin != "" {
			s.Notes = append(s.Notes, fmt.Sprintf("port %d, %s", s.Port, origin))
		}
	}
	recipe := cmp.Or(p.detected, &Recipe{})
	if p.procfile.web != "" && !recipe.replacesWeb {
		deploy.add("  command: %s", yamlString(p.procfile.web))
		s.Notes = append(s.Notes, "the command is the Procfile's web process")
		if p.image.entrypoint {
			s.Notes = append(s.Notes, "that command replaces the image's ENTRYPOINT")
		}
	}
	if p.procfile.release != "" {
		deploy.add("  before: %s", yamlString(p.procfile.release))
		s.Notes = append(s.Notes, "the Procfile's release process runs before each rollout")
	} else if recipe.before != "" && p.procfile.web == "" {
		deploy.add("  before: %s", yamlString(recipe.before))
		s.Notes = append(s.Notes, "`"+recipe.before+"` runs before each rollout")
	} else if recipe.before != "" {
		s.Notes = append(s.Notes, "the Procfile has no release process; unless its web process migrates the database, "+
			"set deploy.before to `"+recipe.before+"`")
	}
	if len(recipe.secrets) > 0 {
		deploy.add("  secrets:")
	}
	for _, variable := range slices.Sorted(maps.Keys(recipe.secrets)) {
		name := opt.Name + "-" + Name(variable)
		deploy.add("    %s: %s", variable, name)
		s.SetUp = append(s.SetUp, fmt.Sprintf("the application needs %s; create it once with `%s | slipway secret set %s`",
			variable, recipe.secrets[variable], name))
	}
	s.Notes = append(s.Notes, p.volumes(&deploy)...)
	if p.image.healthcheck {
		deploy.add("  health: image")
		s.Notes = append(s.Notes, "the health check is the Dockerfile's HEALTHCHECK")
	} else if s.Port != 0 && (p.detected != nil || p.ListensBeforeBoot()) {
		status := cmp.Or(recipe.healthy, "200-499")
		deploy.add("  health: { http: /, status: %s, interval: 5s, timeout: 10s } # an open port does not show that it has booted", status)
		s.Notes = append(s.Notes, "the service is healthy when / answers with a status of "+status)
	}
	if deploy.Len() == 0 {
		text.add("deploy: {} # a worker; a web service needs a port, as in { port: 8080 }")
	} else {
		text.add("deploy:\n%s", strings.TrimSuffix(deploy.String(), "\n"))
	}
	s.Notes = append(s.Notes, p.procfile.processes(&text, p.image.volumes)...)
	text.add("# After `slipway repo link`, each push moves through the environments that this key lists:\n# pipeline: [beta, prod]")
	text.add("# Failures, approvals and production results:\n# notify: { slack: \"#deploys\", events: important }")
	s.Text = text.String()
	if file, problems := spec.ParseService([]byte(s.Text), spec.Options{}); file == nil {
		return nil, fmt.Errorf("cannot convert the Procfile to a service file: %s", problems.Errors()[0].Msg)
	}
	return s, nil
}

// MisnamedService is a name that users give the service file, but that neither a push nor `slipway up` reads.
const MisnamedService = ".slipway/service.yml"

// HasMisnamedService reports whether a project has a service file at MisnamedService.
func HasMisnamedService(fsys fs.FS) bool {
	text, err := fs.ReadFile(fsys, MisnamedService)
	return err == nil && spec.IsService(MisnamedService, text)
}

// BuildKey returns the line of a service file that builds the project.
func (p *Project) BuildKey() string {
	var keys []string
	if p.Dockerfile != "" && p.Dockerfile != "Dockerfile" {
		keys = append(keys, "dockerfile: "+p.Dockerfile)
	}
	if len(keys) == 0 {
		return "build: ."
	}
	return "build: { " + strings.Join(keys, ", ") + " }"
}

// BuildOnly returns a service file that builds the project, for a run that precedes the real one.
func (p *Project) BuildOnly(name string) string {
	return fmt.Sprintf("service: %q\n%s\ndeploy: {}\n", name, p.BuildKey())
}

var (
	plainYAML   = regexp.MustCompile(`^[A-Za-z./][\w ./=$-]*[\w./]$`)
	yamlKeyword = regexp.MustCompile(`^(?i:true|false|null|\.inf|\.nan|\.\d.*)$`)
)

func yamlString(s string) string {
	if plainYAML.MatchString(s) && !yamlKeyword.MatchString(s) {
		return s
	}
	return strconv.Quote(s)
}

// defaultPort is the port of an application that reads PORT.
const defaultPort = 8080

// portFlag matches the port in a server's command line.
var portFlag = regexp.MustCompile(`(?:(?:--port|\s-p|\bPORT)[ =]|(?:0\.0\.0\.0|\[::\]|[ =]):)(\d{2,5})\b`)

// basePorts are the ports of common base images, for use before a build has reported them.
var basePorts = map[string]int{"nginx": 80, "httpd": 80, "caddy": 80, "nginx-unprivileged": 8080, "tomcat": 8080}

// port returns the service's port, and its origin unless the recipe's notes state that.
func (p *Project) port(exposed []int) (int, string) {
	own, variable := p.image.ports, tcpPort(p.image.env["PORT"])
	base, _, _ := strings.Cut(path.Base(p.image.base), ":")
	switch flag := commandPort(p.procfile.web); {
	case flag != 0:
		return flag, "from the Procfile's web process"
	case p.Recipe != nil:
		return variable, ""
	case variable != 0 && (len(own) == 0 || slices.Contains(own, variable)):
		return variable, "from PORT in " + p.Dockerfile
	case len(own) > 0:
		return webPort(own), "from EXPOSE in " + p.Dockerfile + among(own)
	case len(exposed) > 0:
		return webPort(exposed), "which the image exposes" + among(exposed)
	case p.procfile.web != "":
		return defaultPort, "which the web process receives as PORT"
	case basePorts[base] != 0:
		return basePorts[base], "the usual one of " + base
	}
	return 0, ""
}

// commandPort returns the fixed port in a command, or 0.
func commandPort(command string) int {
	m := portFlag.FindStringSubmatch(command)
	if m == nil || strings.Contains(command, "$PORT") || strings.Contains(command, "${PORT") {
		return 0
	}
	return tcpPort(m[1])
}

// webPort returns the port that most likely serves plain HTTP.
func webPort(ports []int) int {
	rank := func(port int) int {
		switch port {
		case 80, 3000, 4000, 5000, 8000, 8080:
			return 0
		case 22, 443, 2019, 2345, 5005, 5678, 6060, 8443, 9090, 9100, 9229: // TLS, debuggers and metrics
			return 2
		}
		return 1
	}
	return slices.MinFunc(ports, func(a, b int) int { return rank(a) - rank(b) })
}

func among(ports []int) string {
	if len(ports) < 2 {
		return ""
	}
	return " (one of " + strings.ReplaceAll(strings.Trim(fmt.Sprint(ports), "[]"), " ", ", ") + ")"
}

// sourcePort notes and returns the port of a program: one that a pattern finds in its source, unless it reads PORT.
func (r *Recipe) sourcePort(text string, readsPort, literal *regexp.Regexp, usual int) int {
	databases := []int{5432, 3306, 6379, 27017, 4317, 6060, 9092}
	var ports []int
	for _, m := range literal.FindAllStringSubmatch(text, -1) {
		port := tcpPort(cmp.Or(m[1:]...))
		if port != 0 && !slices.Contains(ports, port) && !slices.Contains(databases, port) {
			ports = append(ports, port)
		}
	}
	switch {
	case readsPort.MatchString(text):
		r.note("port %d, which the program reads from PORT", usual)
	case len(ports) == 1:
		usual = ports[0]
		r.note("port %d, found in the source", usual)
	case len(ports) > 1:
		usual = webPort(ports)
		r.warn("port %d is a guess%s; --port or deploy.port selects another", usual, among(ports))
	default:
		r.note("port %d is a guess: make the program listen on 0.0.0.0 and the port in PORT", usual)
	}
	if loopbackListener.MatchString(text) {
		r.note("the program seems to listen on localhost, where no request reaches it; make it listen on 0.0.0.0")
	}
	return usual
}

var loopbackListener = regexp.MustCompile(`(?i)(listen\w*|\.run|HTTPServer)\([^\n{>]*["'](localhost|127\.0\.0\.1)["':]`)

var notInName = regexp.MustCompile(`[^a-z0-9]+`)

// Name turns a directory's name into a valid service name.
func Name(directory string) string {
	const limit = 40
	name := strings.Trim(notInName.ReplaceAllString(strings.ToLower(directory), "-"), "-")
	if name == "" || name[0] <= '9' {
		name = "app-" + name
	}
	return strings.TrimRight(name[:min(len(name), limit)], "-")
}
