package spec

import (
	"regexp"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
)

const codeImageName = "shared_image_name"

// fixedImageName matches a build whose image name has no variable.
var fixedImageName = regexp.MustCompile(`(?m)^[^#\n]*\bdocker (?:buildx |image )?build (?:.* )?(?:-t|--tag)[ =]["']?([\w./:-]+)["']?(?:\s|$)`)

// lintImageNames warns of a script that builds and uses an image whose name a concurrent step can take.
func (p *parser) lintImageNames(m *mapping, s *ci.Step) {
	sharesEngine := s.Docker.Reaches() || (s.Docker == ci.DockerPrivate && m.has("matrix"))
	if !sharesEngine {
		return
	}
	eachScalar(m.at("run"), func(n *yaml.Node) {
		at := fixedImageName.FindStringSubmatchIndex(n.Value)
		if at == nil {
			return
		}
		name := n.Value[at[2]:at[3]]
		if strings.Count(s.Run, name) > 1 {
			p.warnAt(position{node: n, offset: at[2]}, codeImageName, "use $SLIPWAY_ATTEMPT_ID as its tag",
				"a concurrent step on the same Docker engine can replace the image %s before this step uses it", name)
		}
	})
}
