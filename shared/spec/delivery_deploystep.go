package spec

import (
	"io/fs"
	"path"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

var deployStepKeys = keySet{what: "a deploy step", known: words(`environment image file`)}

// deployStep reads an environment's name or a mapping. The image may also be a key of the step.
func (p *parser) deployStep(step *mapping, index int) *ci.DeployStep {
	n := step.vals["deploy"]
	d, environment, image := &ci.DeployStep{}, n, step.at("image")
	if n.Kind != yaml.ScalarNode {
		m := p.mapping(n, deployStepKeys)
		if m == nil {
			return d
		}
		environment = m.at("environment")
		if image != nil && m.has("image") {
			p.errorf(step.keys["image"], codeDuplicate, "remove one of them", "the image is set both on the step and under deploy")
		} else if image == nil {
			image = m.at("image")
		}
		if v := m.at("file"); v != nil {
			file, ok := p.brief(v, "file", MaxDescription)
			if d.File = path.Clean(file); ok && (!fs.ValidPath(d.File) || d.File == ".") {
				p.errorf(v, codeValue, "as in .slipway/service.yaml", "file must be a relative path inside the repository")
			}
		}
	}
	if image != nil {
		d.Image, _ = p.template(image, "image", use{kind: expr.Text, step: index})
	}
	if environment == nil || isNull(environment) {
		p.errorf(n, codeMissing, "as in deploy: beta", "deploy needs an environment")
		return d
	}
	var ok bool
	if d.Environment, ok = p.template(environment, "environment", use{kind: expr.Text, step: index}); ok && !expr.HasTemplate(d.Environment) {
		if err := service.CheckName("environment", d.Environment); err != nil {
			p.errorf(environment, codeValue, "", "%s", err)
		}
	}
	return d
}
