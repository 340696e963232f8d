package spec

import (
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// runsIn reads runs_in, service and sandbox. Such a step drops the defaults that are meant for
// build hosts, and cannot ask for anything but the service's network.
func (p *parser) runsIn(m *mapping, s *ci.Step, index int) {
	v := m.at("runs_in")
	if v == nil {
		for key, hint := range map[string]string{"service": "add it; for a database beside the step, use services", "sandbox": "add it"} {
			if m.has(key) {
				p.errorf(m.keys[key], codeValue, hint, "%s needs runs_in: environment", key)
			}
		}
		return
	}
	if _, ok := p.oneOf(v, "runs_in", string(ci.RunsInEnvironment)); !ok {
		return
	}
	s.RunsIn = ci.RunsInEnvironment
	s.TargetService, s.TargetSandbox = p.targetName(m, "service", index), p.targetName(m, "sandbox", index)
	refuse := func(key string, set bool, why string) {
		if set && m.has(key) {
			p.errorf(m.keys[key], codeValue, "remove it, or move that work to another step", "a step with runs_in %s", why)
		}
	}
	refuse("docker", s.Docker.Reaches() || s.PrivateEngine, "has no access to the Docker engine")
	refuse("network", s.Network == ci.NetworkNone, "is on its service's network")
	refuse("services", len(s.Services) > 0, "is on its service's network and cannot have services")
	if s.Image == "" && s.Executor == ci.ExecutorProcess {
		p.errorf(m.keys["runs_in"], codeValue, "give it an image", "a step with runs_in cannot run as a process")
	}
	s.Docker, s.PrivateEngine, s.Network, s.Services = ci.DockerNone, false, ci.NetworkBridge, nil
	if !m.has("queue") {
		s.Queue = ""
	}
	if !m.has("tags") {
		s.Tags = nil
	}
	if !m.has("s3") {
		s.S3 = false // the keys for LOG_PATH would hide the service's cloud identity
	}
}

func (p *parser) targetName(m *mapping, key string, index int) string {
	v := m.at(key)
	if v == nil {
		return ""
	}
	name, ok := p.template(v, key, use{kind: expr.Text, step: index})
	if err := service.CheckName(key, name); ok && err != nil && !expr.HasTemplate(name) {
		p.errorf(v, codeValue, "", "%s", err)
	}
	return name
}
