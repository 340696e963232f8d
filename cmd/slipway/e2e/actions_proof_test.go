//go:build e2e

package e2e

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

// actCommand returns a command line of act, which .ci/install/act installs, that uses only local images and no public host.
func actCommand(t testing.TB, dir string, args ...string) *exec.Cmd {
	t.Helper()
	program, err := exec.Command("../../../.ci/install/act").Output()
	if err != nil {
		t.Fatalf("cannot install act: %v", err)
	}
	noActions := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(noActions.Close)
	args = append(args, "--pull=false", "--rm", "--no-cache-server", "--network", "none", "--container-daemon-socket", "-",
		"--github-instance", noActions.Listener.Addr().String(), "--secret", "GITHUB_TOKEN=no-token", "--secret", "secret=keep_it_private")
	for _, label := range []string{"ubuntu-latest", "ubuntu-24.04", "ubuntu-22.04", "ubuntu-20.04", "ubuntu-18.04", "self-hosted"} {
		args = append(args, "--platform", label+"="+actionsImage)
	}
	cmd := exec.Command(strings.TrimSpace(string(program)), args...)
	cmd.Dir, cmd.Env = dir, []string{"HOME=" + t.TempDir(), "PATH=" + os.Getenv("PATH"), "ACT_DISABLE_VERSION_CHECK=1"}
	return cmd
}

// actDifferences has the cases in which act gives the result that its tests expect and Slipway does not, with the reason.
var actDifferences = map[string]string{
	"if-env-act/push.yml":              "it expects the variable ACT, which GitHub does not set",
	"runs-on/push.yml":                 "it expects act's default actor",
	"issue-1195/push.yml":              "it expects act's default repository owner",
	"uses-workflow/local-workflow.yml": "it passes a secret that the called workflow does not declare, which GitHub refuses",
	"pull-request/main.yaml":           "it needs the event of a pull request, which slipway run does not create",
}

// oneAct keeps runs of act apart, which name their containers after the workflow's file and job.
var oneAct sync.Mutex

// actCase is one workflow of act's test data.
type actCase struct {
	file, event string
	fails       bool
}

var (
	actTableRow = regexp.MustCompile(`(?m)^\s*\{workdir, "([^"]+)", "(\w+)", "([^"]*)"`)
	// standIn matches the public images that the test replaces with actionsImage.
	standIn      = regexp.MustCompile(`\b(node:\d+[\w.-]*|ubuntu:[\w.]+|alpine:[\w.]+|debian:[\w-]+|(ghcr\.io/)?catthehacker/ubuntu:[\w.-]+)`)
	usesLine     = regexp.MustCompile(`(?m)^[\s-]*uses: *["']?([^\s"']+)`)
	needsNetwork = regexp.MustCompile(`\b(apt-get|apt|apk|curl|wget|npm|pip|ping) |image: *"?(postgres|nginx|mysql)|runs-on: windows`)
)

// TestE2EActionsProofTestdata runs the workflows of act's test data that need no network through
// a fleet. Each must give the result that act's tests expect, unless act does not give it here either.
//
//test:suite actions-proof
func TestE2EActionsProofTestdata(t *testing.T) {
	module, err := exec.Command("../../../.ci/install/act", "--source").Output()
	if err != nil {
		t.Fatal(err)
	}
	source := filepath.Join(strings.TrimSpace(string(module)), "pkg/runner")
	f := startActionsFleet(t)
	f.publishCheckout()
	image := f.pushActionsImage()
	ours, theirs := f.copyTestdata(source, image), f.copyTestdata(source, actionsImage)
	var mu sync.Mutex
	outcomes := map[string][]string{}
	t.Cleanup(func() {
		for _, outcome := range slices.Sorted(maps.Keys(outcomes)) {
			t.Logf("%d %s: %s", len(outcomes[outcome]), outcome, strings.Join(outcomes[outcome], ", "))
		}
	})
	for _, c := range actCases(t, source) {
		t.Run(c.file, func(t *testing.T) {
			t.Parallel()
			outcome := "need a network or Windows"
			if networkUse(source+"/testdata", c.file, map[string]bool{}) == "" {
				outcome = c.compare(t, f.inSubtest(t), ours, theirs)
			}
			mu.Lock()
			defer mu.Unlock()
			outcomes[outcome] = append(outcomes[outcome], c.file)
		})
	}
}

// compare runs the workflow in the directory ours. If the result is not the expected one, act runs it in theirs.
func (c actCase) compare(t *testing.T, f *actionsFleet, ours, theirs string) (outcome string) {
	if text, _ := os.ReadFile(filepath.Join(ours, c.file)); !strings.Contains(string(text), c.event) {
		c.event = cmp.Or(regexp.MustCompile("pull_request").FindString(string(text)), "workflow_dispatch")
	}
	actArgs, args := []string{c.event, "--workflows", c.file}, []string{"run", "-f", c.file, "--follow"}
	event := filepath.Join(filepath.Dir(c.file), "event.json")
	if data, err := os.ReadFile(filepath.Join(ours, event)); err == nil {
		var payload struct{ Inputs map[string]any }
		if err := json.Unmarshal(data, &payload); err != nil {
			t.Fatal(err)
		}
		for name, value := range payload.Inputs {
			args = append(args, "--param", fmt.Sprint(name, "=", value))
		}
		actArgs = append(actArgs, "--eventpath", event)
	}
	res := f.in(ours, args...)
	why, known := actDifferences[c.file]
	if (res.code != 0) == c.fails {
		if known {
			t.Errorf("it is listed as a difference, but is none")
		}
		return "give the expected result"
	}
	oneAct.Lock()
	defer oneAct.Unlock()
	if log, err := actCommand(t, theirs, actArgs...).CombinedOutput(); (err != nil) != c.fails {
		t.Logf("act: %s\nSlipway: %s", log[max(0, len(log)-1000):], res)
		return "do not give the expected result in act either"
	}
	if !known {
		t.Errorf("act gives the expected result (fails: %v), and Slipway does not:\n%s", c.fails, res)
	}
	return "differ from act because " + cmp.Or(why, "of an unknown cause")
}

// actCases lists the workflow files. One that act's tables do not list is expected to pass on a push.
func actCases(t *testing.T, source string) (cases []actCase) {
	tests, err := os.ReadFile(filepath.Join(source, "runner_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	rows := map[string][]string{}
	for _, row := range slices.Backward(actTableRow.FindAllStringSubmatch(string(tests), -1)) {
		rows[row[1]] = row
	}
	data := os.DirFS(filepath.Join(source, "testdata"))
	for _, pattern := range []string{"[^.]*/*.y*ml", "[^.]*/*/push.yml"} {
		files, _ := fs.Glob(data, pattern)
		for _, file := range files {
			if text, _ := fs.ReadFile(data, file); !strings.Contains(string(text), "\njobs:") {
				continue
			}
			c := actCase{file: file, event: "push"}
			if row := rows[filepath.Dir(file)]; row != nil {
				c.event, c.fails = row[2], row[3] != ""
			}
			cases = append(cases, c)
		}
	}
	return cases
}

// networkUse returns what a file, or a local action that it uses, would fetch from the internet.
func networkUse(root, file string, seen map[string]bool) string {
	text, err := os.ReadFile(filepath.Join(root, file))
	if err != nil || seen[file] {
		return ""
	}
	seen[file] = true
	found := needsNetwork.FindString(string(text))
	for _, m := range usesLine.FindAllStringSubmatch(string(text), -1) {
		switch uses := m[1]; {
		case strings.HasPrefix(uses, "./"):
			for _, name := range []string{"", "action.yml", "action.yaml", "Dockerfile"} {
				found = cmp.Or(found, networkUse(root, filepath.Join(uses, name), seen))
			}
		case strings.Contains(uses, "@") && !strings.HasPrefix(uses, "actions/checkout@"),
			strings.HasPrefix(uses, "docker://") && !standIn.MatchString(uses):
			found = cmp.Or(found, uses)
		}
	}
	return strings.TrimSpace(found)
}

// copyTestdata returns a git repository with the test data, in which image replaces the public ones.
// It leaves out node_modules, over 100 MiB that the bundled actions do not read.
func (f *actionsFleet) copyTestdata(source, image string) string {
	code, data := &repo{f.fleet, f.t.TempDir()}, os.DirFS(filepath.Join(source, "testdata"))
	err := fs.WalkDir(data, ".", func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && entry.Name() == "node_modules":
			return fs.SkipDir
		case entry.IsDir():
			return os.MkdirAll(filepath.Join(code.dir, path), 0o755)
		}
		text, err := fs.ReadFile(data, path)
		if ext := filepath.Ext(path); ext == ".yml" || ext == ".yaml" || entry.Name() == "Dockerfile" {
			text = standIn.ReplaceAllLiteral(text, []byte(image))
		}
		// The module cache has lost the modes of scripts.
		return errors.Join(err, os.WriteFile(filepath.Join(code.dir, path), text, 0o755))
	})
	if err != nil {
		f.t.Fatal(err)
	}
	code.git("init", "--quiet", "--initial-branch=master")
	code.git("add", "--force", ".")
	code.git("commit", "--quiet", "--message", "Add the test data")
	return code.dir
}

// pushActionsImage copies actionsImage to the cluster's registry, where private engines can pull it.
func (f *actionsFleet) pushActionsImage() string {
	name := f.Registry + "/actions:1"
	docker(f.t, "tag", actionsImage, name)
	defer docker(f.t, "image", "rm", name)
	docker(f.t, "push", "--quiet", name)
	return ci.RegistryHost + "/default/actions:1"
}

// publishCheckout publishes the default branch of its clone as every version of actions/checkout.
func (f *actionsFleet) publishCheckout() {
	clone := cloneOf(f.t, "actions/checkout")
	files := map[string]string{}
	for _, name := range []string{"action.yml", "package.json", "dist/index.js", "dist/problem-matcher.json"} {
		text, err := exec.Command("git", "-C", clone, "show", "HEAD:"+name).Output()
		if err != nil {
			f.t.Fatalf("cannot read %s of actions/checkout: %v", name, err)
		}
		files[name] = string(text)
	}
	f.publish("actions/checkout", files, "v2", "v3", "v4", "v5")
}
