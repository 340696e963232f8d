package dockerproxy

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/agent/builds/imagenames"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// namedSteps returns the sockets of two steps on the real engine, and a repository of their own.
func namedSteps(t *testing.T) (mine, other *fixture, records imagenames.Dir, repository string) {
	t.Helper()
	needs.Program(t, "docker")
	needs.Image(t, testImage)
	records = imagenames.Dir(t.TempDir())
	repository = "names-" + id.New()
	claims := new(Claims)
	step := func(name string) *fixture {
		record := &imagenames.Record{ID: repository + name, Step: "test"}
		err := records.Write(record)
		if err != nil {
			t.Fatal(err)
		}
		b := open(t, Config{Names: &Names{Dir: string(records), Record: record.ID}, Claims: claims})
		t.Cleanup(b.sweep)
		return b
	}
	t.Cleanup(func() {
		_ = exec.Command("sh", "-c", `docker images -q --filter label=test=$0 | xargs -r docker rmi -f`, repository).Run()
	})
	return step("mine"), step("other"), records, repository
}

func (b *fixture) buildCommand(name, dockerfile string) *exec.Cmd {
	repository, _, _ := strings.Cut(name, ":")
	cmd := b.command("docker", "build", "-q", "--no-cache", "--network=none", "--label", "test="+repository, "-t", name, "-")
	cmd.Stdin = strings.NewReader(dockerfile)
	cmd.Env = append(cmd.Env, "DOCKER_BUILDKIT=0")
	return cmd
}

// buildSaying builds an image that prints word, and returns its ID.
func (b *fixture) buildSaying(name, word string) string {
	b.t.Helper()
	out := b.output(b.buildCommand(name, "FROM "+testImage+"\nCMD echo "+word+"\n"))
	return out[strings.LastIndex(out, "sha256:"):]
}

func TestNamesMeanTheStepsImages(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	mine, other, _, app := namedSteps(t)
	own := mine.buildSaying(app, "mine")
	theirs := other.buildSaying(app, "other")
	for name, script := range map[string]string{
		"run":     `test $(docker run --rm --network none $app) = mine`,
		"inspect": `test "$(docker image inspect -f '{{.Id}} {{index .RepoTags 0}}' $app)" = "$own $app:latest"`,
		"history": `docker history --no-trunc $app | grep 'echo mine'`,
		"list":    `test "$(docker images -q --no-trunc $app:latest)" = $own`,
		"tag":     `docker tag $app $app:copy; test $(docker run --rm --network none $app:copy) = mine; docker rmi $app:copy`,
		"prune":   `docker image prune -f --filter label=test=$app; test $(docker run --rm --network none $app) = mine`,
		"save":    `docker save $app:latest | tar -t | grep ${own#sha256:}`,
	} {
		other.docker("tag", theirs, app)
		cmd := mine.command("sh", "-ec", script)
		cmd.Env = append(cmd.Env, "app="+app, "own="+own)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Errorf("%s: %v\n%s", name, err, out)
		}
	}

	other.docker("rmi", "-f", app, own)
	other.docker("image", "prune", "-af", "--filter", "label=test="+app)
	if got := mine.docker("run", "--rm", "--network=none", app); got != "mine" {
		t.Errorf("after the other step's clean-up, the image says %q", got)
	}
	if other.command("docker", "image", "inspect", app).Run() == nil {
		t.Error("a step sees another one's image under a name that it has removed")
	}
}

func TestBuildKeepsItsBase(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	mine, other, records, app := namedSteps(t)
	mine.buildSaying(app, "mine")
	other.buildSaying(app, "other")
	// The first stage waits, so that the second one reads the name later.
	build := mine.buildCommand(app+":derived", "FROM "+testImage+"\nLABEL test="+app+"\nRUN until [ -e /go ]; do sleep 0.1; done\nFROM "+app+"\n")
	err := build.Start()
	if err != nil {
		t.Fatal(err)
	}
	var paused string
	testkit.Eventually(t, "the build runs", func() bool {
		out, _ := exec.Command("docker", "ps", "-q", "--filter", "label=test="+app).Output()
		paused = strings.TrimSpace(string(out))
		return paused != ""
	})
	if got := other.docker("run", "--rm", "--network=none", app); got != "other" {
		t.Errorf("during another step's build, the image says %q", got)
	}
	rebuild := other.buildCommand(app, "FROM "+testImage+"\nCMD echo again\n")
	err = rebuild.Start()
	if err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the other build says that it waits", func() bool {
		r, _ := records.Read(app + "other")
		return len(r.Notes) == 1 && strings.Contains(r.Notes[0], app)
	})
	_ = exec.Command("docker", "exec", paused, "touch", "/go").Run() // the container may exit first
	if build.Wait() != nil || rebuild.Wait() != nil {
		t.Fatal("a build has failed")
	}
	got := []string{mine.docker("run", "--rm", "--network=none", app+":derived"), other.docker("run", "--rm", "--network=none", app)}
	if !slices.Equal(got, []string{"mine", "again"}) {
		t.Errorf("the images say %q", got)
	}
}

func TestReadersRestoreANameTogether(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	mine, other, _, app := namedSteps(t)
	mine.buildSaying(app, "mine")
	theirs := other.buildSaying(app, "other")
	for range 5 {
		other.docker("tag", theirs, app)
		var readers sync.WaitGroup
		for range 6 {
			readers.Go(func() {
				status, body := mine.send(http.MethodGet, "/images/"+app+"/json", "")
				if status != http.StatusOK || !strings.Contains(body, "echo mine") {
					t.Errorf("%d %s", status, body)
				}
			})
		}
		readers.Wait()
	}
}

// BuildKit forgets a build's other calls after 6 seconds, and Buildx gives up its first one after 15.
func TestBuildxWaitsForAName(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	buildx := needs.Cached(t, "docker-cli-29.5.2/bin/docker-buildx", ".ci/install/docker-clients")
	mine, _, records, app := namedSteps(t)
	mine.buildSaying(app, "mine")
	other := &claim{owner: "other", writes: []string{app + ":latest"}}
	mine.Proxy.names.claims.try(other)
	build := mine.command(buildx, "build", "-q", "-t", app+":derived", "-")
	build.Stdin = strings.NewReader("FROM " + app + "\n")
	build.Env = append(build.Env, "DOCKER_CONFIG="+t.TempDir())
	var out bytes.Buffer
	build.Stderr = &out
	err := build.Start()
	if err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the build says that it waits", func() bool {
		r, _ := records.Read(app + "mine")
		return len(r.Notes) == 1
	})
	time.AfterFunc(16*time.Second, func() { mine.Proxy.names.claims.release(other) })
	err = build.Wait()
	if err != nil {
		t.Fatalf("%v\n%s", err, &out)
	}
	r, _ := records.Read(app + "mine")
	if !r.Names[app+":derived"].Built() {
		t.Errorf("the step has the names %v", r.Names)
	}
}

func archiveOf(file, content string) []byte {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	_ = w.WriteHeader(&tar.Header{Name: file, Size: int64(len(content))})
	_, _ = w.Write([]byte(content))
	_ = w.Close()
	return archive.Bytes()
}

func namesInArchive(archive []byte) (found []string) {
	_ = readArchiveNames(bytes.NewReader(archive), func(name, id string) error {
		found = append(found, name+" "+id)
		return nil
	})
	return found
}

func TestArchiveNames(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	classic := archiveOf("manifest.json", `[{"Config":"ab.json","RepoTags":["docker.io/library/app:1"]}]`)
	var zipped bytes.Buffer
	w := gzip.NewWriter(&zipped)
	_, _ = w.Write(classic)
	_ = w.Close()
	for name, archive := range map[string][]byte{
		"classic":    classic,
		"compressed": zipped.Bytes(),
		"blobs":      archiveOf("./manifest.json", `[{"Config":"blobs/sha256/ab","RepoTags":["app:1"]}]`),
		"index":      archiveOf("index.json", `{"manifests":[{"digest":"sha256:ab","annotations":{"io.containerd.image.name":"app:1"}}]}`),
	} {
		got := namesInArchive(archive)
		if !slices.Equal(got, []string{"app:1 sha256:ab"}) {
			t.Errorf("%s: got %q", name, got)
		}
	}
}

func FuzzArchiveNames(f *testing.F) {
	f.Add(archiveOf("manifest.json", `[{"Config":"ab.json","RepoTags":["app:1"]}]`))
	f.Add([]byte{0x1f, 0x8b})
	f.Fuzz(func(t *testing.T, archive []byte) {
		for _, found := range namesInArchive(archive) {
			name, _, _ := strings.Cut(found, " ")
			if !slices.Equal(tagNames(name), []string{name}) {
				t.Errorf("%q is no name", name)
			}
		}
	})
}
