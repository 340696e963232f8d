package spec

import (
	"path"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/base/scriptshell"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

const (
	defaultReadyTimeout = time.Minute
	maxReadyTimeout     = 30 * time.Minute
)

var (
	stepServiceKeys    = keySet{what: "a step's service", known: words(`id if image pull entrypoint command env secrets resources ready ports`), hints: foreignServiceKeys}
	stepServiceResKeys = keySet{what: "the resources of a step's service", known: words(`cpu memory`)}
	readyKeys          = keySet{what: "ready", known: words(`cmd tcp timeout`)}

	hostLabel = lazyregexp.New(`^[a-z]([a-z0-9_-]{0,61}[a-z0-9])?$`)

	// foreignServiceKeys are hints for keys that services have in other systems.
	foreignServiceKeys = map[string]string{
		"options":     "use ready for a health check, and resources for limits",
		"healthcheck": "did you mean ready?",
		"environment": "did you mean env?",
		"credentials": "name the login under the step's registry_auth",
		"name":        "did you mean id or image?",
		"alias":       "did you mean id?",
		"args":        "did you mean command?",
	}
)

// stepServices reads a list of services, or a mapping by id. They replace the inherited ones.
func (p *parser) stepServices(m *mapping, s *ci.Step, index int) {
	n := m.at("services")
	if n == nil {
		return
	}
	var ids, items []*yaml.Node
	if n.Kind != yaml.MappingNode {
		items = oneOrMore(n)
		ids = make([]*yaml.Node, len(items))
	} else if byID := p.pairs(n, "services"); byID != nil && byID.has("image") { // one service without a list
		ids, items = []*yaml.Node{nil}, []*yaml.Node{n}
	} else if byID != nil {
		for _, id := range byID.list {
			ids, items = append(ids, byID.keys[id]), append(items, byID.vals[id])
		}
	}
	s.Services = nil
	if len(items) > ci.MaxStepServices {
		p.errorf(n, codeLimit, "", "a step has at most %d services", ci.MaxStepServices)
		return
	}
	for i, item := range items {
		svc, starts := p.stepService(item, ids[i], index)
		if !starts {
			continue
		}
		if svc.ID != "" && slices.ContainsFunc(s.Services, func(o ci.StepService) bool { return o.ID == svc.ID }) {
			p.errorf(item, codeDuplicate, "give each an id of its own", "two services have the id %s", short(svc.ID))
		}
		s.Services = append(s.Services, svc)
		p.checkLocalPorts(item, s.Services)
	}
}

// stepService reads an image name or a mapping. id is the service's key in a mapping, or nil.
// It returns false, and reads no further, if the service's condition is always false.
func (p *parser) stepService(n, id *yaml.Node, index int) (_ ci.StepService, starts bool) {
	svc, image := ci.StepService{Pull: ci.PullIfNotPresent, Ready: ci.Readiness{Timeout: defaultReadyTimeout}}, n
	if n.Kind != yaml.ScalarNode {
		m := p.mapping(n, stepServiceKeys)
		if m == nil {
			return svc, true
		}
		if v := m.at("if"); v != nil && !p.serviceIfs.read(p, v, &svc, index) {
			return svc, false
		}
		if v := m.at("id"); v != nil && id != nil {
			p.errorf(v, codeDuplicate, "remove id", "the key already names the service")
		} else if v != nil {
			id = v
		}
		p.stepServiceOptions(m, &svc, index)
		image = m.at("image")
	}
	if image == nil || isNull(image) {
		p.errorf(n, codeMissing, "as in { id: db, image: postgres:17 }", "a service needs an image")
		return svc, true
	}
	svc.Image = p.image(image, use{kind: expr.Text, step: index, guarded: true})
	if id == nil {
		name, _, _ := strings.Cut(svc.Image, "@")
		if svc.ID, _, _ = strings.Cut(path.Base(name), ":"); svc.Image != "" && !validServiceID(svc.ID) {
			p.errorf(n, codeMissing, "as in { id: db, image: ... }", "the service needs an id: its image's name is not a host name")
		}
	} else if text, ok := p.text(id, "id"); ok {
		if svc.ID = text; !validServiceID(text) {
			p.errorf(id, codeValue, "it is a host name other than localhost: a-z, 0-9, _ and -, starting with a letter, at most 63",
				"a service cannot have the id %s", short(text))
		}
	}
	return svc, true
}

func validServiceID(id string) bool { return hostLabel.MatchString(id) && id != "localhost" }

func (p *parser) stepServiceOptions(m *mapping, svc *ci.StepService, index int) {
	if v := m.at("pull"); v != nil {
		if w, ok := p.oneOf(v, "pull", string(ci.PullIfNotPresent), string(ci.PullAlways), string(ci.PullNever)); ok {
			svc.Pull = ci.PullPolicy(w)
		}
	}
	if v := m.at("entrypoint"); v != nil {
		svc.Entrypoint = p.argv(v, "entrypoint")
	}
	if v := m.at("command"); v != nil {
		svc.Command = p.argv(v, "command")
	}
	if v := m.at("env"); v != nil {
		svc.Env = p.envNamed(v, use{step: index}, containerNames)
	}
	if v := m.at("secrets"); v != nil {
		svc.Secrets = merged(p, v, "secrets", nil, p.secrets(v), func(r ci.SecretRef) string { return r.Env })
		for _, ref := range svc.Secrets {
			if _, set := svc.Env[ref.Env]; set {
				p.errorf(v, codeDuplicate, "keep one of them", "the service gets %s from both env and secrets", short(ref.Env))
			}
			if ref.File {
				p.errorf(v, codeValue, "remove file", "a service receives secrets as variables only")
			}
		}
	}
	if v := m.at("resources"); v != nil {
		limits := p.mapping(v, stepServiceResKeys)
		if v := limits.at("cpu"); v != nil {
			svc.Resources.MilliCPU, _ = p.cpu(v, "cpu")
		}
		if v := limits.at("memory"); v != nil {
			svc.Resources.Memory = p.limit(v, "memory")
		}
	}
	if v := m.at("ports"); v != nil {
		svc.Ports = p.servicePorts(v)
	}
	if v := m.at("ready"); v != nil {
		p.readiness(v, &svc.Ready)
	}
}

// argv reads a list of arguments, or one string of arguments without quotes.
func (p *parser) argv(n *yaml.Node, what string) (args []string) {
	for _, item := range oneOrMore(n) {
		arg, ok := p.scalar(item, what)
		switch {
		case !ok:
			return nil
		case expr.HasTemplate(arg):
			p.errorf(item, codeTemplate, "pass the value in env", "the %s of a service can use only matrix and with values", what)
		case n.Kind == yaml.ScalarNode && strings.ContainsAny(arg, "\"'\\$`|&;<>"):
			p.errorf(item, codeType, `as in ["sh", "-c", "..."]`, "no shell reads %s: write it as a list of arguments", what)
		}
		args = append(args, arg)
	}
	if n.Kind == yaml.ScalarNode && len(args) == 1 {
		args = strings.Fields(args[0])
	}
	if len(args) == 0 {
		p.errorf(n, codeValue, "", "%s is empty", what)
	}
	return args
}

func (p *parser) readiness(n *yaml.Node, r *ci.Readiness) {
	m := p.mapping(n, readyKeys)
	if m.has("cmd") && m.has("tcp") {
		p.errorf(m.keys["tcp"], codeValue, "keep one of them", "ready has cmd or tcp, not both")
	}
	if v := m.at("cmd"); v != nil && v.Kind != yaml.ScalarNode {
		r.Command = p.argv(v, "cmd")
	} else if v != nil {
		script, ok := p.text(v, "cmd")
		if ok && strings.TrimSpace(script) == "" {
			p.errorf(v, codeValue, "", "cmd is empty")
		}
		if expr.HasTemplate(script) {
			p.errorf(v, codeTemplate, "set a variable in the service's env and use that", "cmd can use only matrix and with values")
		}
		r.Command = scriptshell.ForProbe(script)
	}
	if v := m.at("cmd"); v != nil {
		p.lintCommand(v, "cmd", r.Command, scriptRole{probe: true})
	}
	if v := m.at("tcp"); v != nil {
		r.TCP, _ = p.integer(v, "tcp", 1, 65535)
	}
	if v := m.at("timeout"); v != nil {
		var ok bool
		if r.Timeout, ok = p.duration(v, "timeout"); ok && (r.Timeout < time.Second || r.Timeout > maxReadyTimeout) {
			p.errorf(v, codeValue, "", "timeout must be between 1s and %.0fm", maxReadyTimeout.Minutes())
		}
	}
}

// settleServices refuses services for a step that cannot reach them. Such a step does not
// inherit any.
func (p *parser) settleServices(m *mapping, s *ci.Step) {
	var why, hint string
	switch {
	case len(s.Services) == 0:
		return
	case s.Executor == ci.ExecutorProcess:
		why, hint = "it runs as a process of its host", "run the step in an image"
	case s.Network == ci.NetworkNone:
		why, hint = "it has network: none", "remove network"
	default:
		return
	}
	if s.Services = nil; m.has("services") {
		p.errorf(m.keys["services"], codeValue, hint, "step %s cannot have services: %s", s.ID, why)
	}
}
