//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/github/githubtest"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
)

// actionsImage is built by .ci/install/actions-image.
const actionsImage = "slipway-test/actions:latest"

// actionsFleet runs GitHub Actions workflows in actionsImage, and takes their actions from a git server on loopback.
type actionsFleet struct {
	*fleet
	// actionsDir holds the server's repositories, as OWNER/REPO.
	actionsDir string
}

func startActionsFleet(t testing.TB, opts ...option) *actionsFleet {
	needs.Root(t)
	needs.Image(t, actionsImage)
	f := startFleet(t, opts...)
	t.Cleanup(func() { f.stop() }) // which stops the engines
	return configureActions(t, f)
}

// configureActions gives a running fleet its runners and its server of actions.
func configureActions(t testing.TB, running *fleet) *actionsFleet {
	f := &actionsFleet{fleet: running, actionsDir: t.TempDir()}
	server := httptest.NewServer(forgetest.GitHandler(t, f.actionsDir))
	t.Cleanup(server.Close)
	runners := []map[string]any{
		{"labels": []string{"small"}, "image": actionsImage, "resources": map[string]any{"memory": 256 << 20}},
		{"labels": []string{"*"}, "image": actionsImage},
	}
	settings := map[string]any{"host": server.URL, "runners": map[string]any{"runners": runners}}
	if err := f.api().call("ActionsService/SetActionsSettings", settings, new(json.RawMessage)); err != nil {
		t.Fatal(err)
	}
	return f
}

func (f *actionsFleet) inSubtest(t *testing.T) *actionsFleet {
	return &actionsFleet{f.fleet.inSubtest(t), f.actionsDir}
}

// publish makes files the action OWNER/REPO at the tags.
func (f *actionsFleet) publish(name string, files map[string]string, tags ...string) {
	origin := filepath.Join(f.actionsDir, name+".git")
	work := forgetest.NewClone(f.t, origin)
	work.Git("init", "--quiet", "--bare", "--initial-branch=main", origin)
	work.Commit("Add the action", files)
	work.Push("refs/heads/main")
	for _, tag := range tags {
		work.Push("HEAD:refs/tags/" + tag)
	}
}

// actionsWorkflow returns a workflow with the given lines below jobs.
func actionsWorkflow(jobs string) string { return "on: workflow_dispatch\njobs:" + jobs }

// TestE2EActions runs the jobs of a restricted tenant, shop.
//
//test:long
func TestE2EActions(t *testing.T) {
	t.Parallel()
	f := startActionsFleet(t)
	f.offerImages(actionsImage)
	f.must("tenant", "create", "shop", "--restricted")
	f.seed()
	for _, part := range []struct {
		name string
		test func(*testing.T, *actionsFleet)
	}{
		{"containers", actionsContainers},
		{"machine", actionsMachine},
		{"variables", actionsVariables},
		{"network", actionsNetwork},
		{"files", actionsFiles},
		{"syntax", actionsSyntax},
		{"results", actionsResults},
		{"storage", actionsStorage},
		{"sources", actionsSources},
		{"cancel", actionsCancel},
		{"shell", actionsShell},
		{"limits", actionsLimits},
		{"fork", actionsFork},
		{"environment", actionsEnvironment},
		{"release", actionsRelease},
		{"leave-out", actionsLeaveOut},
		{"docker-config", actionsDockerConfig},
	} {
		t.Run(part.name, func(t *testing.T) { part.test(t, f.inSubtest(t)) })
	}
	actionsAgentRestart(t, f)
	f.nothingLeft()
}

// importBase is a script that gives the private engine BusyBox as the image "base".
const importBase = "docker image inspect base >/dev/null 2>&1 || " +
	"tar -C / -c --no-recursion usr etc --recursion bin sbin usr/bin usr/sbin etc/passwd etc/group | docker import - base"

// awaitSignal is a script that waits for fleet.signal. The agent may hold back the end of the last line for masking.
const awaitSignal = `echo "waiting in $SLIPWAY_WORKSPACE${PWD#$(dirname $RUNNER_TEMP)}"; echo .; until [ -e go ]; do sleep 0.1; done`

// shopBase is BusyBox in the cluster's registry.
const shopBase = ci.RegistryHost + "/shop/base:1"

// publishKinds publishes an action of each kind. The Docker action is built from base.
func (f *actionsFleet) publishKinds(base string) {
	const script = `const fs = require("fs"); console.log("%s", process.env["INPUT_THE-NAME"], process.env.STATE_from ?? "");
fs.appendFileSync(process.env.GITHUB_STATE, "from=%[1]s\n"); fs.appendFileSync(process.env.GITHUB_OUTPUT, "node=%[1]s\n");`
	f.publish("acme/kinds", map[string]string{
		"js/action.yml": "inputs: { the-name: { description: a name } }\nruns: { using: node20, pre: pre.js, main: main.js, post: post.js }",
		"js/pre.js":     fmt.Sprintf(script, "pre"), "js/main.js": fmt.Sprintf(script, "main"), "js/post.js": fmt.Sprintf(script, "post"),
		"docker/action.yml": `inputs: { url: { description: an address } }
runs: { using: docker, image: Dockerfile, entrypoint: sh /main.sh, args: ["${{ inputs.url }}"], post-entrypoint: echo docker post }`,
		"docker/Dockerfile": "FROM " + base + "\nCOPY main.sh /\n",
		"docker/main.sh":    `test -z "$ACT" && cd /github/workspace && wget -qO page "$1" && echo "page=$(cat page)" >>$GITHUB_OUTPUT`,
		"action.yml": `outputs: { page: { description: the page, value: "${{ steps.get.outputs.page }}" } }
runs: { using: composite, steps: [{ id: get, uses: acme/kinds/docker@v1, with: { url: "http://web" } }] }`,
	}, "v1")
}

// seed publishes the actions and the image that the jobs of shop use.
func (f *actionsFleet) seed() {
	f.publishKinds(shopBase)
	f.passes(actionsWorkflow(`
  seed:
    runs-on: ubuntu-latest
    steps: [{ run: '`+importBase+`; docker tag base $SLIPWAY_REGISTRY/base:1; docker push -q $SLIPWAY_REGISTRY/base:1' }]
`), "--tenant", "shop")
}

func actionsContainers(t *testing.T, f *actionsFleet) {
	// host and boxed run concurrently, with different files at the same paths.
	const mark = `
      - run: echo $GITHUB_JOB | tee job $RUNNER_TEMP/job`
	const service = `
    services:
      web:
        image: ${{ needs.image.outputs.name }}
        env: { PAGE: "${{ github.job }}" }
        ports: ["8080:80", 80/tcp]
        options: --health-cmd "wget -qO- localhost" --health-interval 100ms --health-retries 600`
	r := f.submit(actionsWorkflow(`
  image:
    runs-on: ubuntu-latest
    outputs: { name: "${{ steps.push.outputs.name }}" }
    steps:
      - id: push
        run: |
          printf 'FROM %s\nCMD mkdir /www; echo $PAGE >/www/index.html; exec httpd -f -h /www\n' $SLIPWAY_REGISTRY/base:1 |
            docker build -q -t $SLIPWAY_REGISTRY/web:1 -
          docker push -q $SLIPWAY_REGISTRY/web:1; docker rmi $SLIPWAY_REGISTRY/web:1
          echo "name=$SLIPWAY_REGISTRY/web:1" >>$GITHUB_OUTPUT
  host:
    needs: image
    runs-on: ubuntu-latest`+service+`
    steps:`+mark+`
      - run: '`+awaitSignal+`'
      - run: test "$(wget -qO- localhost:8080) $(wget -qO- localhost:${{ job.services.web.ports[80] }})" = "host host"
      - { id: composite, uses: acme/kinds@v1 }
      - run: test "${{ steps.composite.outputs.page }} $(docker run --rm -v $PWD:/w $SLIPWAY_REGISTRY/base:1 cat /w/page)" = "host host"
      - { uses: "docker://`+shopBase+`", with: { args: grep host page } }
      - run: |
          docker run --rm -v "$PWD:/w" --mount "type=bind,src=$RUNNER_TEMP,dst=/t" $SLIPWAY_REGISTRY/base:1 cat /w/job /t/job >seen
          test "$(xargs <seen)" = "host host"
          cat >paths.sh <<'END'
          grep host $RUNNER_TEMP/job
          END
      - { uses: "docker://`+shopBase+`", with: { args: sh paths.sh } }
  boxed:
    needs: image
    runs-on: ubuntu-latest
    container: { image: `+shopBase+`, env: { WHERE: box }, options: --user 1000 }`+service+`
    steps:`+mark+`
      - run: '`+awaitSignal+`'
      - run: test "$(wget -qO- web) $WHERE $(id -u) $SLIPWAY_TENANT" = "boxed box 1000 shop" && ! command -v node
      - run: test "$(cat job $RUNNER_TEMP/job $SLIPWAY_WORKSPACE/_temp/job | xargs)" = "boxed boxed boxed"
      - { id: js, uses: acme/kinds/js@v1, with: { the-name: ada } }
      - { id: slow, run: "echo $$ >pid; exec sleep 6000", timeout-minutes: 0.01, continue-on-error: true }
      - run: test "${{ steps.js.outputs.node }} ${{ steps.slow.outcome }}" = "main failure" && ! kill -0 "$(cat pid)"
      - run: test -n "${{ hashFiles('pid') }}"
`), "--tenant", "shop")
	for _, job := range []string{"host", "boxed"} {
		f.awaitSignalPoint(r.ID, job)
	}
	f.signal(r.ID, "host")
	f.signal(r.ID, "boxed")
	f.awaitPass(r.ID)
	for job, want := range map[string]string{"host": "docker post http://web\n", "boxed": "pre ada \n.*main ada pre\n.*post ada main\n"} {
		if log := f.rawLog(r.ID + "/" + job); !regexp.MustCompile("(?s)" + want).MatchString(log) {
			t.Errorf("the log of %s lacks %q:\n%s", job, want, log)
		}
	}
}

func actionsResults(t *testing.T, f *actionsFleet) {
	stored, masked := newCanary(), newCanary()
	f.feed(stored, "secret", "set", "KEY", "--tenant", "shop")
	r := f.run(actionsWorkflow(`
  test:
    runs-on: ubuntu-latest
    env: { KEY: "${{ secrets.KEY }}", LATE: `+masked+` }
    outputs: { late: "${{ env.LATE }}", length: "${{ steps.unit.outputs.length }}" }
    steps:
      - name: Unit tests
        id: unit
        run: |
          echo "::add-mask::$LATE"; echo "length=${#KEY}" >>$GITHUB_OUTPUT
          echo "::error file=src/cart.go,line=12::wrong total $KEY $LATE"
          echo "## Coverage $KEY $LATE" >>$GITHUB_STEP_SUMMARY
          exit 3
      - run: echo not reached
  after:
    needs: test
    if: failure()
    runs-on: ubuntu-latest
    steps: [{ run: 'test "${{ needs.test.outputs.late }}${{ needs.test.outputs.length }}" = `+fmt.Sprint(len(stored))+`' }]
  sick:
    runs-on: ubuntu-latest
    services: { db: { image: `+shopBase+`, command: 'sh -c "echo no disk; exit 1"', options: --health-cmd false } }
    steps: [{ run: echo not reached }]
`), "--tenant", "shop")
	s, log := r.step(t, "test"), f.rawLog(r.ID+"/test")
	if s.State != "failed" || !strings.Contains(s.Message, `step "Unit tests" failed: the process exited with code 3`) ||
		r.step(t, "after").State != "passed" {
		t.Errorf("a failed job and its outputs: %s", f.allLogs(r))
	}
	if s.Reason != "exit_code" || !strings.Contains(r.Message, "exit code 3") {
		t.Errorf("the job has failed with %q, and the run with %q", s.Reason, r.Message)
	}
	group := regexp.MustCompile(`::step::Unit tests\nError: src/cart.go:12: wrong total \*\*\* \*\*\*\n.*\n::endstep::failed in \d`)
	if !group.MatchString(log) {
		t.Errorf("the log has no group for the step:\n%s", log)
	}
	shown := f.must("runs", "show", r.ID).stdout
	if !regexp.MustCompile(`> +\d+  Error: src/cart.go:12: wrong total \*\*\*`).MatchString(shown) {
		t.Errorf("the excerpt does not mark the step's error:\n%s", shown)
	}
	res := f.must("annotations", r.ID)
	for _, want := range []string{"src/cart.go:12", "wrong total *** ***", "## Coverage *** ***"} {
		if !strings.Contains(res.stdout, want) || res.stderr != "" {
			t.Errorf("the annotations lack %q, or have warnings: %s", want, res)
		}
	}
	if s := r.step(t, "sick"); !strings.Contains(s.Message, "service db did not become healthy") ||
		!strings.Contains(f.rawLog(r.ID+"/sick"), "no disk") {
		t.Errorf("a job whose service fails: %s", f.allLogs(r))
	}
}

func actionsCancel(t *testing.T, f *actionsFleet) {
	r := f.submit(actionsWorkflow(`
  job:
    runs-on: ubuntu-latest
    steps:
      - { uses: acme/kinds/js@v1, with: { the-name: ada } }
      - { uses: "docker://`+shopBase+`", with: { args: 'sh -c "echo; echo waiting in /; sleep 6000"' } }
      - run: echo step is $((1+1))
      - { if: always(), run: 'sleep 0.2; echo "job is ${{ job.status }} with $(docker ps -q | wc -l) containers"' }
`), "--tenant", "shop")
	f.awaitSignalPoint(r.ID, "job")
	f.must("runs", "cancel", r.ID)
	r = f.wait(r.ID)
	log := f.rawLog(r.ID + "/job")
	if r.State != "canceled" || strings.Contains(log, "step is 2") ||
		!regexp.MustCompile(`(?s)job is cancelled with 0 containers\n.*post ada main`).MatchString(log) {
		t.Errorf("the run is %s:\n%s", r.State, log)
	}
}

// withinLimits is a job that checks its memory limit, and that it sees neither the host's engine nor the host's file %[1]s.
const withinLimits = `
  job:
    runs-on: small
    env: { KEY: "${{ secrets.KEY }}" }
    steps:
      - run: ` + "'" + importBase + "'" + `
      - run: |
          ` + refusedFunc + `          refused test -e %[1]s
          refused docker image inspect ` + actionsImage + `
          docker run --rm --privileged -v /:/host base test ! -e /host%[1]s
          docker run --rm base dd if=/dev/zero of=/dev/null bs=20M count=1
          refused docker run --rm base dd if=/dev/zero of=/dev/null bs=400M count=1
          echo "within limits, with a key of ${#KEY} bytes"
`

func (f *actionsFleet) hostFile() string {
	name := f.path("host-file")
	if err := os.WriteFile(name, nil, 0o644); err != nil {
		f.t.Fatal(err)
	}
	return name
}

func actionsLimits(t *testing.T, f *actionsFleet) {
	r := f.run(actionsWorkflow(fmt.Sprintf(withinLimits, f.hostFile())), "--tenant", "shop")
	if log := f.rawLog(r.ID + "/job"); !strings.Contains(log, fmt.Sprintf("within limits, with a key of %d bytes", len(newCanary()))) {
		t.Errorf("the job is %+v:\n%s", r.step(t, "job"), log)
	}
}

// actionsFork: a fork's job has the same limits, no secrets and an engine of its own.
func actionsFork(t *testing.T, f *actionsFleet) {
	server := githubtest.Start(t, githubtest.App)
	p := &project{t: t, f: f.fleet, host: server, repo: server.CreateRepo(t, "app")}
	p.url, p.work = server.Config().URL+"/"+p.repo, forgetest.NewClone(t, server.GitURL(p.repo, forgetest.Writer))
	f.addForge(server.Config())
	const file = ".github/workflows/fork.yml"
	workflow := "name: fork\non: pull_request\njobs:" + fmt.Sprintf(withinLimits, f.hostFile())
	p.push("main", map[string]string{file: workflow})
	f.must("repo", "link", p.url, "--actions", "--tenant", "shop")
	defer f.must("repo", "unlink", p.url, "--tenant", "shop", "--yes")
	fork := server.Fork(t, p.repo, forgetest.Reader)
	commit := p.work.Commit("Contribute", map[string]string{
		file: workflow + "      - { env: { TITLE: '${{ github.event.pull_request.title }}' }, run: 'echo \"title $TITLE\"' }\n",
	})
	p.work.Git("push", server.GitURL(fork, forgetest.Reader), "HEAD:refs/heads/main")
	number := server.OpenPullRequest(t, p.repo, forgetest.Reader, fork, "main", "${{ github.sha }}")
	p.awaitStatus(commit, "fork (pull_request)", "pending")
	server.AddComment(t, p.repo, number, forgetest.Writer, "/ok-to-test")
	var id string
	f.eventually("the pull request has a run", func() bool {
		id = strings.TrimSpace(f.must("runs", "ls", "--tenant", "shop", "--workflow", "fork", "-o", "name").stdout)
		return id != ""
	})
	f.wait(id)
	log := f.must("logs", id+"/job").stdout
	for _, want := range []string{"starting the private Docker engine", "within limits, with a key of 0 bytes", "title ${{ github.sha }}"} {
		if !strings.Contains(log, want) {
			t.Errorf("the fork's log lacks %q:\n%s", want, log)
		}
	}
}

// actionsAgentRestart: a job keeps its containers, and still reaches its engine and the job endpoint.
func actionsAgentRestart(t *testing.T, f *actionsFleet) {
	r := f.submit(actionsWorkflow(`
  job:
    runs-on: ubuntu-latest
    services: { web: { image: `+shopBase+`, command: httpd -f -h /etc, ports: ["8080:80"] } }
    outputs: { result: "${{ steps.after.outputs.result }}" }
    steps:
      - run: '`+awaitSignal+`'
      - run: 'mkdir local; echo "runs: { using: composite, steps: [{ uses: acme/kinds/js@main }] }" >local/action.yml'
      - uses: ./local
      - { id: after, run: 'wget -qO- localhost:8080/passwd; echo "result=$(docker ps -q | wc -l)" >>$GITHUB_OUTPUT' }
`), "--tenant", "shop")
	f.awaitSignalPoint(r.ID, "job")
	f.restart()
	f.signal(r.ID, "job")
	f.awaitPass(r.ID)
	if s := f.show(r.ID).step(t, "job"); len(s.Attempts) != 1 || s.Outputs["result"] != "1" {
		t.Errorf("after a restart of the agent, the job is %+v", s)
	}
}
