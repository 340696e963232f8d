//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// asUser is a command prefix that drops root, and keeps only the group of Docker's socket.
const asUser = `setpriv --reuid 65534 --regid 65534 --groups "$(stat -Lc %g /var/run/docker.sock)" `

// withoutRoot runs the fleet as an ordinary user in the docker group. Its clients stay root, unless userShell starts them.
func withoutRoot(f *fleet) {
	needs.Program(f.t, "setpriv")
	(&repo{f, f.home}).write(map[string]string{
		"launcher": fmt.Sprintf("#!/bin/sh\ntest \"$1\" = dev || exec %[1]s \"$@\"\nexec %[2]s %[1]s \"$@\"\n", f.path("bin/slipway"), asUser),
	})
	const install = `cd "$1"; mkdir bin run; cp "$2" bin/slipway; chown -R 65534:65534 .`
	out, err := exec.Command("sh", "-ec", install, "sh", f.home, f.bin).CombinedOutput()
	if err != nil {
		f.t.Fatalf("cannot prepare the user's home: %v\n%s", err, out)
	}
	f.bin = f.path("launcher")
	f.unprivileged = true
	f.env = append(f.env, "XDG_RUNTIME_DIR="+f.path("run"))
}

// userShell gives the project's files to the fleet's user, and runs a script there as in that user's second terminal.
func userShell(t *testing.T, project *repo, script string) string {
	t.Helper()
	f := project.f
	cmd := exec.Command("sh", "-ec", "chown -R 65534:65534 .; exec "+asUser+`sh -ec "$0" 2>&1`, script)
	cmd.Dir = project.dir
	cmd.Env = f.environ("PATH="+f.path("bin")+":"+os.Getenv("PATH"), "NO_COLOR=1", "SLIPWAY_URL="+f.URL, "SLIPWAY_TOKEN="+f.token)
	return f.finish(cmd).want(t, 0).stdout
}

// TestE2EQuickStartWithoutRoot runs the README's quick start, and then GitHub Actions jobs, on an agent without private engines.
//
//test:suite e2e core-user
//test:long
func TestE2EQuickStartWithoutRoot(t *testing.T) {
	t.Parallel()
	f := startActionsFleet(t, withoutRoot)
	f.must("tenant", "create", "shop", "--grant", "host_access")
	f.seedOnHost()
	for _, part := range []struct {
		name string
		test func(*testing.T, *actionsFleet)
	}{
		{"README", quickStart},
		{"ownership", stepsOwnTheirWorkspace},
		{"cached paths", cachedPathsLeadToOwnWorkspace},
		{"containers", actionsContainers},
		{"docker", actionsDockerOnHost},
		{"storage", actionsStorage},
		{"cancel", actionsCancel},
		{"image user", actionsImageUser},
		{"restricted", actionsWithoutHostAccess},
	} {
		t.Run(part.name, func(t *testing.T) { part.test(t, f.inSubtest(t)) })
	}
	f.nothingLeft()
	actionsAgentRestart(t, f)
	f.nothingLeft()
}

// readmeCommands returns the README's block or inline command that contains text.
func readmeCommands(t *testing.T, text string) string {
	t.Helper()
	readme, err := os.ReadFile("../../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	all := examples(t, "../README.md", "sh")
	for _, m := range regexp.MustCompile("`(slipway [^`\n]+)`").FindAllSubmatch(readme, -1) {
		all = append(all, string(m[1]))
	}
	i := slices.IndexFunc(all, func(commands string) bool { return strings.Contains(commands, text) })
	if i < 0 {
		t.Fatalf("the README has no command with %q; update this test", text)
	}
	return all[i]
}

const quickStartWorkflow = `name: actions
on: push
jobs:
  test:
    runs-on: ubuntu-latest
    container: ` + actionsImage + `
    steps:
      - run: git clone -q "http://x-access-token:${{ github.token }}@slipway.localhost/$GITHUB_REPOSITORY" .
      - run: echo "the page is $(cat index.html)" | tee $GITHUB_STEP_SUMMARY
`

// quickStart differs from the README only in the images, which are local.
func quickStart(t *testing.T, f *actionsFleet) {
	project := &repo{f.fleet, f.path("my-project")}
	project.write(map[string]string{"Dockerfile": "FROM " + busybox + pageDockerfile + "EXPOSE 8080\n", "index.html": "one"})
	project.write(map[string]string{"test.sh": "#!/bin/sh\ntest -s index.html\n"})
	const commit = "git add -A; git commit -qm Change"
	userShell(t, project, "git init -q -b main; "+commit)

	out := userShell(t, project, readmeCommands(t, "slipway up"))
	page := servedAt(t, regexp.MustCompile(`http://my-project\S+`).FindString(out))
	if page != "one" {
		t.Fatalf("the service answers %q after:\n%s", page, out)
	}

	const localImage = "sed -Ei 's#image: [^ ]+#image: " + busybox + "#' .slipway/workflow.yaml\n"
	userShell(t, project, readmeCommands(t, "slipway init")+"\n"+localImage+readmeLine(t, "slipway try"))
	userShell(t, project, readmeCommands(t, "--actions"))
	f.do("repo", "ls").want(t, 0, "poll every 2s")

	project.write(map[string]string{".github/workflows/ci.yml": quickStartWorkflow, "index.html": "two"})
	userShell(t, project, commit)
	var id string
	f.eventually("the commit starts the Actions workflow", func() bool {
		id = strings.TrimSpace(f.must("runs", "ls", "--workflow", "actions", "-o", "name").stdout)
		return id != ""
	})
	f.awaitPass(id)
	f.do("logs", id+"/test").want(t, 0, "Docker engine: the host's", "the page is two")
	f.do("annotations", id).want(t, 0, "the page is two")
	for _, id := range strings.Fields(f.must("runs", "ls", "--tenant", "default", "-o", "name").stdout) {
		f.awaitPass(id)
	}
}

// stepsOwnTheirWorkspace expects the owners and modes of a root agent, and that the agent still collects the results.
func stepsOwnTheirWorkspace(t *testing.T, f *actionsFleet) {
	project := &repo{f.fleet, f.path("owned")}
	project.write(map[string]string{"src/main.sh": "true\n", ".slipway/ci.yaml": withStepImages(`
steps:
  - id: s
    matrix: { user: ["0:0", "1000:1000"] }
    user: "${{ matrix.user }}"
    image: $BUSYBOX
    timeout: 5m
    cache: [{ key: "out-${{ matrix.user }}", path: out, mode: snapshot }]
    artifacts: [out/result]
    run: |
      test "$(stat -c %u:%g:%a . .git src src/main.sh | sort -u)" = "$MATRIX_USER:755"
      echo kept >out/result
  - { id: note, image: $BUSYBOX, timeout: 5m, run: slipway step annotate "a note" }
`)})
	out := userShell(t, project, "git init -q -b main; git add -A; git commit -qm Start; slipway run --local -o name 2>/dev/null")
	id := strings.TrimSpace(out)
	f.awaitPass(id)
	f.do("artifact", "ls", id).want(t, 0, "out/result")
	f.do("annotations", id).want(t, 0, "a note")
}

// cachedPathsLeadToOwnWorkspace has a script with an absolute path, as in a virtualenv, and two steps that use it.
func cachedPathsLeadToOwnWorkspace(t *testing.T, f *actionsFleet) {
	f.passes(`
name: paths
defaults: { executor: process, timeout: 5m, cache: [{ key: tool, path: env, mode: snapshot }] }
steps:
  - { id: install, run: 'echo "cat $PWD/owner" >env/tool' }
  - id: test
    matrix: { n: [1, 2] }
    run: echo $SLIPWAY_STEP >owner; test "$(sh env/tool)" = $SLIPWAY_STEP
`, "--tenant", "default")
}
