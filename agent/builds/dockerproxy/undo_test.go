package dockerproxy

import (
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// undoScript defines `build TAG TEXT`, and `images`, which prints TAG=TEXT for all images of the repository $R.
const undoScript = `
build() { printf 'FROM scratch\nLABEL undo=%s text=%s\n%s\n' $R $2 "$3" | docker build -q ${1:+-t $R:$1} -; }
images() {
  docker images -a --filter label=undo=$R --format '{{.Tag}} {{.ID}}' | while read tag id; do
    echo $tag=$(docker inspect -f '{{.Config.Labels.text}}' $id)
  done | LC_ALL=C sort | xargs
}
`

// It needs the classic builder's cache, whose search fails on the containerd store if a parallel test deletes an image.
func TestUndo(t *testing.T) {
	testkit.Integration(t)
	needs.Program(t, "docker")
	needs.Image(t, testImage)
	// The host starts with latest=old. a and b are debug runs, step is an ordinary step, and user bypasses the gateway.
	for name, c := range map[string]struct {
		moves []string
		want  string
	}{
		"new tag":         {[]string{"a: build new x", "a: end"}, "latest=old"},
		"no tag":          {[]string{"a: build '' x", "a: end"}, "latest=old"},
		"moved twice":     {[]string{"a: build latest x; build new y; docker tag $R:new docker.io/library/$R", "a: end"}, "latest=old"},
		"renamed":         {[]string{"a: docker tag $R $R:saved; docker rmi $R", "a: end"}, "latest=old"},
		"old one deleted": {[]string{"a: docker rmi $R; build latest x", "a: end"}, ""},
		"commit":          {[]string{"a: c=$(docker create $R x); docker commit $c $R; docker commit $c; docker rm $c", "a: end"}, "latest=old"},
		"import":          {[]string{`a: tar c -T /dev/null | docker import -c "LABEL undo=$R" - $R`, "a: end"}, "latest=old"},
		"load": {
			[]string{"user: docker tag " + testImage + " $R:new; docker save -o f $R:new; build new x", "a: docker load -i f", "a: end"},
			"latest=old new=x",
		},
		"a step sets it later":    {[]string{"a: build new x", "step: build new y", "a: end"}, "latest=old new=y"},
		"a step builds the same":  {[]string{"a: build new x", "step: build new x", "a: end"}, "latest=old new=x"},
		"a step fails to build":   {[]string{"a: build new x", "step: ! build new old 'COPY absent /'", "a: end"}, "latest=old"},
		"a user sets it later":    {[]string{"a: build new x", "user: build new y", "a: end"}, "latest=old new=y"},
		"a user sets it between":  {[]string{"a: build new x", "user: build new y", "a: build new z", "a: end"}, "latest=old new=y"},
		"two, the first ends":     {[]string{"a: build latest x", "b: build latest y", "a: end", "b: end"}, "latest=old"},
		"two, the second ends":    {[]string{"a: build latest x", "b: build latest y", "b: end", "a: end"}, "latest=old"},
		"two with the same image": {[]string{"a: build new x", "b: build new x", "a: end", "b: docker inspect $R:new", "b: end"}, "latest=old"},
		"restarted gateway":       {[]string{"a: build latest x", "gateway: restart", "a: end"}, "latest=old"},
		"unreachable engine":      {[]string{"a: build latest x", "a: end without engine", "step: end"}, "latest=old"},
	} {
		t.Run(name, func(t *testing.T) {
			h := &undoHost{t: t, dir: t.TempDir(), repo: "undo-" + id.New()}
			t.Cleanup(func() { h.run("user", "docker images -q --filter label=undo=$R | sort -u | xargs -r docker rmi -f") })
			h.move("gateway: restart")
			h.move("user: build latest old")
			for _, move := range c.moves {
				h.move(move)
			}
			got := h.run("user", "images")
			if got != c.want {
				t.Errorf("the host has %q, want %q", got, c.want)
			}
			_, err := os.Stat(h.undo.path)
			if err == nil {
				t.Error("the log's file remains")
			}
		})
	}
}

type undoHost struct {
	t         *testing.T
	dir, repo string
	undo      *UndoLog
}

func (h *undoHost) move(move string) {
	actor, script, _ := strings.Cut(move, ": ")
	ended := func(attempt ci.AttemptID) bool { return string(attempt) == actor }
	switch script {
	case "restart":
		h.undo = OpenUndoLog(filepath.Join(h.dir, "undo"), slog.New(slog.DiscardHandler))
	case "end":
		err := h.undo.Undo(h.t.Context(), "", ended)
		if err != nil {
			h.t.Fatal(err)
		}
	case "end without engine":
		err := h.undo.Undo(h.t.Context(), "unix://"+filepath.Join(shortDir(h.t), "absent"), ended)
		if err == nil {
			h.t.Fatal("the undo has succeeded without an engine")
		}
	default:
		h.run(actor, script)
	}
}

func (h *undoHost) run(actor, script string) string {
	cmd := exec.Command("sh", "-ec", undoScript+script)
	cmd.Dir = h.dir
	cmd.Env = append(os.Environ(), "R="+h.repo, "DOCKER_BUILDKIT=0")
	if actor != "user" {
		cfg := Config{Undo: h.undo}
		if actor != "step" {
			cfg.Debug = ci.AttemptID(actor)
		}
		b := open(h.t, cfg)
		defer b.stop()
		cmd.Env = append(cmd.Env, "DOCKER_HOST=unix://"+b.Socket)
	}
	out, err := cmd.CombinedOutput()
	if err != nil {
		h.t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return strings.TrimSpace(string(out))
}

// A load learns its names late, so another attempt can end between its list of images and its record of a change.
func TestUndoBetweenListAndChange(t *testing.T) {
	testkit.Integration(t)
	needs.Program(t, "docker")
	needs.Image(t, testImage)
	h := &undoHost{t: t, dir: t.TempDir(), repo: "undo-" + id.New()}
	t.Cleanup(func() { h.run("user", "docker images -q --filter label=undo=$R | sort -u | xargs -r docker rmi -f") })
	for _, move := range []string{"gateway: restart", "user: build latest old", "a: build latest x"} {
		h.move(move)
	}
	watch, err := open(t, Config{Undo: h.undo, Debug: "b"}).Proxy.newWatch(t.Context(), false)
	if err != nil {
		t.Fatal(err)
	}
	h.move("a: end")
	h.move("user: docker tag " + testImage + " $R") // as the load would
	watch.name(h.repo)
	watch.finish(t.Context(), nil, false)
	h.move("b: end")
	got := h.run("user", "images")
	if got != "latest=old" {
		t.Errorf("the host has %q, want latest=old", got)
	}
}
