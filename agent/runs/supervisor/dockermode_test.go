package supervisor

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

type someEngines struct {
	Engines
	available bool
}

func (e someEngines) Available() bool { return e.available }

func TestChooseEngine(t *testing.T) {
	t.Parallel()
	build := ci.Step{Executor: ci.ExecutorDocker, Build: &ci.Build{}}
	var job ci.Step
	job.SetActions(&ci.ActionsStep{})
	for name, c := range map[string]struct {
		engines    Engines
		restricted bool
		want       ci.DockerMode
	}{
		"available":                              {engines: someEngines{available: true}, want: ci.DockerPrivate},
		"turned off":                             {engines: someEngines{}, want: ci.DockerHost},
		"none":                                   {want: ci.DockerHost},
		"withdrawn after a restricted placement": {engines: someEngines{}, restricted: true, want: ci.DockerPrivate},
	} {
		for kind, step := range map[string]ci.Step{"build": build, "job": job} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				a := wire.Assignment{Restricted: c.restricted, Step: step}
				(&Deps{Engines: c.engines}).chooseEngine(&a)
				got := dockerMode(&a)
				if got != c.want {
					t.Errorf("got %s, want %s", got, c.want)
				}
				a.Restricted = true
				refused := checkHostAccess(&a) != nil
				if refused != (c.want == ci.DockerHost) {
					t.Errorf("without host access, the choice is refused: %v", refused)
				}
			})
		}
	}
}
