//go:build e2e

package zones

import (
	"archive/tar"
	"bytes"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/v1/static"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// TestE2EMirrorMatchesDirectPulls plays one seeded history of a tag and its registry twice: without the mirror and with it.
//
//test:suite e2e chaos
//test:long
func TestE2EMirrorMatchesDirectPulls(t *testing.T) { comparePulls(t, "pulls", true) }

// TestE2EMirrorMatchesOnHostEngine does the same on an agent without private engines, whose builds and steps share their images.
//
//test:suite chaos
func TestE2EMirrorMatchesOnHostEngine(t *testing.T) { comparePulls(t, "onhost", false) }

// pullRound is a change, and the pulls that follow it.
type pullRound struct {
	move, newHost      bool
	hub                hubState
	login, mirrorLogin bool
	paths              []pullPath
}

// pullOutcome is the result of one pull. Versions count from 1, and a failure has 0.
type pullOutcome struct {
	version, current int
	output           string
}

func comparePulls(t *testing.T, name string, private bool) {
	rounds := pullRounds(rand.New(rand.NewPCG(testkit.Seed(t), 0)), private)
	t.Setenv("SSL_CERT_FILE", systemRoots) // for the engine
	f := &pullFleet{mirrorFleet: startMirrorOrigin(t, name, "a"), private: private}
	f.hub = serveHub(t)
	f.raftMultiplier = 3
	f.foundCoordinators(t, name[:1], "membership: { stabilise: 1s, dead_after: 10m }\n")
	f.hosts[0].awaitEngine(t)
	run(t, "docker", "-H", f.hosts[0].socket(), "load", "-i", f.home+"/busybox.tar")
	f.startAgents(t, "--set", "warm_networks=0", "--set", "executors=docker,process", "--set", fmt.Sprint("private_engines=", private))
	_, err := f.try(hubPassword, "credential", "set", "registry", "hub", "--for", "docker.io", "--username", "team")
	noError(t, err)
	f.must(t, "env", "create", "beta", "--tier", "development")
	f.must(t, "actions", "runner", "set", "box", "--image", localStepImage)

	direct := f.play(t, "direct", false, rounds)
	mirrored := f.play(t, "mirrored", true, rounds)
	earlier := map[string]int{}
	for i, round := range rounds {
		if round.newHost {
			clear(earlier)
		}
		for j, p := range round.paths {
			without := direct[i][j]
			with := mirrored[i][j]
			what := fmt.Sprintf("round %d, %s (hub %s, login %t, mirror's login %t): version %d without the mirror, %d with it, %d at the origin",
				i, p.name, round.hub, round.login, round.mirrorLogin, without.version, with.version, with.current)
			tagged := p
			if p.untagged {
				tagged = scriptPath // on the same engine
			}
			fault := judgePull(round, p, without, with, earlier[tagged.name])
			if fault != "" {
				t.Errorf("%s: %s\n--- without\n%s\n--- with\n%s", what, fault, without.output, with.output)
			}
			earlier[p.name] = max(earlier[p.name], with.version)
		}
	}
}

// judgePull returns the rule that a pull has broken, or "". earlier is the newest version that the path has had on this host.
func judgePull(round pullRound, p pullPath, without, with pullOutcome, earlier int) string {
	limited := round.hub == hubLimited
	reachable := round.hub == hubUp || (limited && round.login)
	mayFail := p.direct || p.strict || (p.untagged && !round.newHost)
	outdated := with.version != 0 && with.version != with.current
	warned := strings.Contains(with.output, "may be out of date") || strings.Contains(with.output, "warning: cannot check")
	switch {
	case reachable && without.version != without.current:
		return "the pull does not work without the mirror"
	case with.version < without.version:
		return "the mirror has made the result worse"
	case limited && round.mirrorLogin && !p.direct && with.version != with.current:
		return "the mirror's login has not helped"
	case with.version == 0 && !mayFail:
		return "the mirror has not served an image that it served before"
	case outdated && with.version < earlier:
		return "the tag has moved backwards"
	case outdated && !warned:
		return "an old image has no warning"
	}
	return ""
}

// pullRounds starts with one round for each rule, and continues at random. The short form takes fewer paths.
func pullRounds(r *rand.Rand, private bool) []pullRound {
	usable := func(paths ...pullPath) []pullPath {
		return slices.DeleteFunc(slices.Clone(paths), func(p pullPath) bool { return p.private && !private })
	}
	all := usable(append([]pullPath{stepPath, scriptPath}, otherPaths...)...)
	pick := func() pullPath { return all[r.IntN(len(all))] }
	paths := usable(stepPath, scriptPath, otherPaths[r.IntN(len(otherPaths))])
	random := 3
	if testkit.Full() {
		paths = all
		random = 15
	}
	rounds := []pullRound{
		{move: true, hub: hubUp, paths: paths},
		{move: true, hub: hubLimited, login: true, paths: paths},
		{hub: hubDown, paths: paths},
		{newHost: true, hub: hubDown, paths: paths},
		{hub: hubDown, paths: usable(classicPath)},
		{hub: hubUp, paths: usable(cachedPath, runPath)},
		{move: true, hub: hubLimited, mirrorLogin: true, paths: paths},
	}
	for range random {
		rounds = append(rounds, pullRound{
			move: r.IntN(2) == 0, newHost: r.IntN(6) == 0, hub: []hubState{hubUp, hubLimited, hubLimited, hubDown}[r.IntN(4)],
			login: r.IntN(2) == 0, mirrorLogin: r.IntN(3) == 0, paths: []pullPath{pick(), pick()},
		})
	}
	return rounds
}

// pullFleet has one host, which failed pulls therefore cannot withdraw.
type pullFleet struct {
	*mirrorFleet
	hub     *fakeHub
	private bool
}

// play returns the outcomes by round and path.
func (f *pullFleet) play(t *testing.T, repository string, mirror bool, rounds []pullRound) [][]pullOutcome {
	t.Helper()
	f.must(t, "image", "mirror", "set", fmt.Sprint("--enabled=", mirror))
	outcomes := make([][]pullOutcome, len(rounds))
	var versions []*regexp.Regexp
	for i, round := range rounds {
		if round.move {
			versions = append(versions, f.publishVersion(t, repository, len(versions)+1))
		}
		if round.newHost {
			f.removeImages(t)
		}
		if mirror {
			f.setMirrorLogin(t, round.mirrorLogin)
		}
		f.hub.state.Store(round.hub)
		for _, p := range round.paths {
			output, passed := f.use(t, p, repository+":1", round.login)
			outcome := pullOutcome{current: len(versions), output: output}
			if passed {
				outcome.version = 1 + slices.IndexFunc(versions, func(v *regexp.Regexp) bool { return v.MatchString(output) })
			}
			t.Logf("%s, round %d, %s: version %d of %d", repository, i, p.name, outcome.version, outcome.current)
			outcomes[i] = append(outcomes[i], outcome)
		}
	}
	return outcomes
}

// publishVersion moves the tag. The result matches the new image's digest and the content of its file /version.
func (f *pullFleet) publishVersion(t *testing.T, repository string, version int) *regexp.Regexp {
	t.Helper()
	text := fmt.Sprintf("%s-%04d", repository, version)
	var layer bytes.Buffer
	archive := tar.NewWriter(&layer)
	noError(t, archive.WriteHeader(&tar.Header{Name: "version", Mode: 0o644, Size: int64(len(text) + 1)}))
	fmt.Fprintln(archive, text)
	noError(t, archive.Close())
	digest := f.publishLayer(t, "library/"+repository+":1", static.NewLayer(layer.Bytes(), types.DockerUncompressedLayer))
	return regexp.MustCompile(text + "|" + digest)
}

func (f *pullFleet) setMirrorLogin(t *testing.T, login bool) {
	t.Helper()
	args := []string{"image", "mirror", "add", "docker.io", "--endpoint", "https://" + hub}
	if login {
		args = append(args, "--username", "cluster", "--password-file", "-")
	}
	_, err := f.try(hubPassword, args...)
	noError(t, err)
}

// removeImages makes the host's engine forget the tag, and deletes the private one.
func (f *pullFleet) removeImages(t *testing.T) {
	t.Helper()
	_, _ = f.try("", "service", "rm", "beta", "--service", "web", "--wait", "--yes") // it may not exist
	h := f.hosts[0]
	until(t, "the host has no pulled image", func() bool {
		images, err := h.docker("images", "--format", "{{.ID}} {{.Repository}}")
		pulled := regexp.MustCompile(`(?m)^(\w+) .*(direct|mirrored|/base)$`).FindAllStringSubmatch(images, -1)
		for _, image := range pulled {
			_, _ = h.docker("rmi", "--force", image[1]) // a container may still use it
		}
		return err == nil && len(pulled) == 0
	})
	// A step's prune would spare the images that the agent still holds for the last runs.
	until(t, "the host has no private engine", func() bool {
		f.must(t, "agent", "gc", h.host.name, "--kind", "engine", "--all", "--yes")
		left, _ := filepath.Glob(h.dir + "/engines/*/data") // the pattern is valid
		return len(left) == 0
	})
}
