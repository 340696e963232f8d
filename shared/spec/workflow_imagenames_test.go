package spec

import "testing"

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
