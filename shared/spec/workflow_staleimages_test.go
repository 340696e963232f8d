package spec

import (
	"fmt"
	"testing"
)

func TestStaleComposeImages(t *testing.T) {
	t.Parallel()
	const stale = "can start the image of another commit"
	for name, c := range map[string]struct{ keys, want string }{
		"the host's engine":        {"docker: host, run: docker compose up -d", "so up " + stale},
		"a raw socket":             {"docker: raw, run: sudo docker compose -f up.yaml -p ci run app test", "so run " + stale},
		"a command":                {"docker: host, command: [docker, compose, up]", stale},
		"a build that is too late": {"docker: host, run: [docker compose up, docker compose build]", stale},
		"a service's own build":    {"docker: host, run: docker compose run app npm run build", stale},
		"a container's own flag":   {"docker: host, run: docker compose run -e CI=1 app cmake --build .", stale},
		"another service's build":  {"docker: host, run: [docker compose build db, docker compose up -d db, docker compose run app]", stale},
		"the service's build":      {"docker: host, run: [docker compose build app, docker compose up -d db, docker compose run -u 0 app]", ""},
		"Compose 1":                {"docker: private, run: docker-compose up", stale},
		"the classic builder":      {"docker: private, env: {DOCKER_BUILDKIT: 0}, run: docker compose up", stale},
		"set in the script":        {"docker: private, run: DOCKER_BUILDKIT=0 docker compose up", stale},
		"a private engine":         {"docker: private, run: docker compose up", ""},
		"the flag":                 {"docker: host, run: [docker compose up --build -d, docker compose run test]", ""},
		"no builds wanted":         {"docker: host, run: docker compose up --no-build", ""},
		"Compose's build":          {"docker: host, run: [docker compose --profile ci build, docker compose up]", ""},
		"a build in before":        {"docker: host, before: docker compose build, run: docker compose up", ""},
		"Buildx":                   {"docker: host, run: [docker buildx bake --load, docker compose up]", ""},
		"nothing starts":           {"docker: host, run: docker compose config", ""},
	} {
		t.Run(name, func(t *testing.T) { warns(t, "steps: [{"+c.keys+"}]", c.want) })
	}
}

func TestImagesOfEarlierSteps(t *testing.T) {
	t.Parallel()
	const steps = `
steps:
  - { id: build, docker: private, run: docker build -t app . }
  - { id: test, docker: private, run: %s }
`
	for name, c := range map[string]struct{ run, want string }{
		"it runs the image":     {"docker run --rm app test", "the step build can run on another host"},
		"it pushes the image":   {"docker push app", "the step build can run on another host"},
		"it starts Compose":     {"docker compose run app", "can start the image of another commit"},
		"it builds it again":    {"[docker build -t app ., docker run app]", ""},
		"it pulls it":           {"[docker pull app, docker run app]", ""},
		"it runs another image": {"docker run redis", ""},
	} {
		t.Run(name, func(t *testing.T) { warns(t, fmt.Sprintf(steps, c.run), c.want) })
	}
}
