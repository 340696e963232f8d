package spec

import (
	"fmt"
	"testing"
)

func TestSharedImageNames(t *testing.T) {
	t.Parallel()
	const fixed = "run: [docker build -q -t app ., docker run app]"
	for name, c := range map[string]struct{ keys, want string }{
		"the host's engine": {"docker: host, " + fixed, "can replace the image app"},
		"a matrix":          {"docker: private, matrix: {v: [1, 2]}, " + fixed, "can replace the image app"},
		"a private engine":  {"docker: private, " + fixed, ""},
		"a unique tag":      {`docker: host, run: "docker build -t app:$SLIPWAY_SHA .; docker run app:$SLIPWAY_SHA"`, ""},
		"only a build":      {"docker: host, run: docker build -t app .", ""},
	} {
		t.Run(name, func(t *testing.T) { warns(t, "steps: [{"+c.keys+"}]", c.want) })
	}
}

func TestImageNamesOfParallelSteps(t *testing.T) {
	t.Parallel()
	const steps = `
steps:
  - { id: api, docker: private, run: "docker build -t tools tools\ndocker build -t app api\ndocker run app" }
  - { id: between, run: make }
  - { id: web, %s }
`
	for name, c := range map[string]struct{ keys, want string }{
		"the same name":  {"needs: [], docker: private, run: docker build -t app web", "can replace the image app"},
		"with its tag":   {"needs: [], docker: private, run: 'docker build -t app:latest web'", "can replace the image app"},
		"another name":   {"needs: [], docker: private, run: docker build -t web web", ""},
		"another engine": {"needs: [], docker: host, run: docker build -t app web", ""},
		"a later step":   {"needs: [between], docker: private, run: [docker build -t app web, docker run app]", ""},
	} {
		t.Run(name, func(t *testing.T) { warns(t, fmt.Sprintf(steps, c.keys), c.want) })
	}
}
