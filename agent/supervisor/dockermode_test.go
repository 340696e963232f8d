package supervisor

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

type someEngines struct {
	Engines
	available bool
}

func (e someEngines) Available() bool { return e.available }

func TestEngineOfBuildStep(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		engines Engines
		want    ci.DockerMode
	}{
		"available":  {someEngines{available: true}, ci.DockerPrivate},
		"turned off": {someEngines{}, ci.DockerHost},
		"none":       {nil, ci.DockerHost},
	} {
		a := Assignment{Restricted: true, Step: ci.Step{Executor: ci.ExecutorDocker, Build: &ci.Build{}}}
		(&Deps{Engines: c.engines}).chooseEngine(&a)
		if got := dockerMode(&a); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
		if refused := checkHostAccess(&a) != nil; refused != (c.want == ci.DockerHost) {
			t.Errorf("%s: a restricted build is refused: %v", name, refused)
		}
	}
}
