package builder

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/builds/buildjob"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestGeneratedFilesStandInForMissingOnes(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	writeFiles(t, root, map[string]string{"bare/main.go": "", "own/Dockerfile": "FROM own", "own/Dockerfile.dockerignore": "own"})
	for context, want := range map[string]string{"bare": "generated", "own": "own"} {
		build := ci.Build{Context: context, GeneratedDockerfile: "FROM generated", GeneratedIgnore: "generated"}
		s, err := openSource(&buildjob.Job{Workspace: root, Build: build})
		if err != nil {
			t.Fatal(err)
		}
		if files := s.definition(); string(files["Dockerfile"]) != "FROM "+want ||
			string(files["Dockerfile.dockerignore"]) != want {
			t.Errorf("%s: %q", context, files)
		}
	}
}
