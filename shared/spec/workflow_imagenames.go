package spec

import (
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
)

const codeImageName = "shared_image_name"

// fixedImageName matches a build whose image name has no variable.
var fixedImageName = regexp.MustCompile(`(?m)^[^#\n]*\bdocker (?:buildx |image )?build (?:.* )?(?:-t|--tag)[ =]["']?([\w./:-]+)["']?(?:\s|$)`)

// maxImageBuilds bounds the pairs of builds that are compared.
const maxImageBuilds = 100

// imageBuild is a command that builds an image under a fixed name.
type imageBuild struct {
	step int
	name string
	at   position
}

// lintImageNames warns of a script that builds and uses an image whose name a concurrent step can take.
func (p *parser) lintImageNames() {
	p.imageBuilds = p.fixedImageBuilds()
	for _, b := range p.imageBuilds {
		s := &p.w.Steps[b.step]
		if strings.Count(s.Run, b.name) < 2 {
			continue
		}
		contested := s.Docker.Reaches() || p.steps[b.step].m.has("matrix")
		if contested || slices.ContainsFunc(p.imageBuilds, func(other imageBuild) bool { return p.replacesImage(other, b) }) {
			p.warnAt(b.at, codeImageName, "use $SLIPWAY_ATTEMPT_ID as its tag",
				"a concurrent step on the same Docker engine can replace the image %s before this step uses it", b.name)
		}
	}
}

func (p *parser) fixedImageBuilds() (builds []imageBuild) {
	for i := range p.w.Steps {
		mode := p.w.Steps[i].Docker
		hasEngine := mode.Reaches() || mode == ci.DockerPrivate
		if !hasEngine || p.steps[i].siblings > 0 { // the copies of a matrix share their script
			continue
		}
		eachScalar(p.steps[i].m.at("run"), func(n *yaml.Node) {
			for _, at := range fixedImageName.FindAllStringSubmatchIndex(n.Value, maxImageBuilds-len(builds)) {
				builds = append(builds, imageBuild{step: i, name: n.Value[at[2]:at[3]], at: position{node: n, offset: at[2]}})
			}
		})
	}
	return builds
}

// replacesImage reports whether a build of another step can take the name of b while b's step runs.
func (p *parser) replacesImage(other, b imageBuild) bool {
	sameName := strings.TrimSuffix(other.name, ":latest") == strings.TrimSuffix(b.name, ":latest")
	sameEngine := p.w.Steps[other.step].Docker == p.w.Steps[b.step].Docker
	if other.step == b.step || !sameName || !sameEngine {
		return false
	}
	return !p.order.waitsFor(b.step, other.step) && !p.order.waitsFor(other.step, b.step)
}
