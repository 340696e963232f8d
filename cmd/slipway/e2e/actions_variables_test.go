//go:build e2e

package e2e

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
)

// runnerVariables has the variables of a script, of a script in a job's container, and of a Docker action.
// It was derived by reading actions/runner 2.336.0: ContainerInfo, ContainerOperationProvider, StepHost,
// ContainerActionHandler and FileCommandManager. A value is a regular expression, in which ~ is /home/runner
// and @ the repository's name. - is an unset variable, and = repeats the previous column.
const runnerVariables = `
PWD                  ~/work/@/@                                /__w/@/@                             /github/workspace
GITHUB_WORKSPACE     ~/work/@/@                                /__w/@/@                             /github/workspace
HOME                 ~                                         /github/home                         =
RUNNER_WORKSPACE     ~/work/@                                  /__w/@                               ~/work/@
RUNNER_TEMP          ~/work/_temp                              /__w/_temp                           /github/runner_temp
RUNNER_TOOL_CACHE    /opt/hostedtoolcache                      /__t                                 /opt/hostedtoolcache
GITHUB_EVENT_PATH    ~/work/_temp/_github_workflow/event.json  /github/workflow/event.json          =
GITHUB_ENV           ~/work/_temp/_runner_file_commands/.+     /__w/_temp/_runner_file_commands/.+  /github/file_commands/.+
GITHUB_OUTPUT        ~/work/_temp/_runner_file_commands/.+     /__w/_temp/_runner_file_commands/.+  /github/file_commands/.+
PATH                 /added:.+                                 =                                    /usr.+
STARTS_WITH_PATH     ~/work/@/@/a                              /__w/@/@/a                           /github/workspace/a
CONTAINS_PATH        -I~/work/@/@                              =                                    =
IN_COMMAND           ~/work/@/@                                /__w/@/@                             ~/work/@/@
INPUT_DIR            -                                         -                                    /github/workspace
PREPARED_HOME        -                                         prepared                             =
GITHUB_ACTIONS       true                                      =                                    =
GITHUB_JOB           plain                                     boxed                                plain
RUNNER_OS            Linux                                     =                                    =
CI                   step                                      =                                    =
UP_TO_IMAGE          -                                         container                            action
UP_TO_WORKFLOW       workflow                                  =                                    =
UP_TO_JOB            job                                       =                                    =
UP_TO_FILE           file                                      =                                    =
UP_TO_STEP           step                                      =                                    =
NODE_OPTIONS         -                                         =                                    =`

// otherVariables matches what a job may have beside the table: GitHub's and Slipway's names, those of the
// shell, and the two that carry the job's logins.
var otherVariables = regexp.MustCompile(`^((GITHUB|RUNNER|ACTIONS|SLIPWAY)(_.+)?|LANG|HOSTNAME|SHLVL|_|DOCKER_CONFIG|GIT_CONFIG_PARAMETERS)$`)

const variablesWorkflow = `on: { workflow_dispatch: { inputs: { color: { default: red } } } }
env: { UP_TO_WORKFLOW: workflow, UP_TO_JOB: workflow, UP_TO_FILE: workflow, UP_TO_STEP: workflow }
jobs:
  plain:
    runs-on: ubuntu-latest
    outputs: { some: output }
    env: &job { UP_TO_JOB: job, UP_TO_FILE: job, UP_TO_STEP: job }
    steps:
      - &prepare
        run: |
          printf '%s=file\n' UP_TO_FILE UP_TO_STEP NODE_OPTIONS GITHUB_JOB >>$GITHUB_ENV
          echo /added >>$GITHUB_PATH
          echo PREPARED_HOME=prepared >$RUNNER_TEMP/_github_home/settings
          echo 'test -s $GITHUB_EVENT_PATH && { IN_COMMAND=$2 env; cat ~/settings 2>&-; } | sed "s/^/$1: /"' >show
      - run: sh show plain ${{ github.workspace }}
        env: &step
          { UP_TO_STEP: step, CI: step, RUNNER_OS: step, GITHUB_WORKSPACE: step,
            STARTS_WITH_PATH: "${{ github.workspace }}/a", CONTAINS_PATH: "-I${{ github.workspace }}" }
      - { uses: acme/show/docker@v1, env: *step, with: { dir: "${{ github.workspace }}" } }
  boxed:
    needs: plain
    runs-on: ubuntu-latest
    container: { image: ` + shopBase + `, env: { UP_TO_IMAGE: container, UP_TO_WORKFLOW: container, HOME: /container } }
    env: *job
    steps:
      - *prepare
      - { run: "sh show boxed ${{ github.workspace }}", env: *step }
      - uses: acme/show/members@v1
`

// actionsVariables compares a job's variables, paths and their precedence with those of GitHub's runner.
// It also checks that each member of a context has a value if lint takes it to have one.
func actionsVariables(t *testing.T, f *actionsFleet) {
	members := "runs:\n  using: composite\n  steps:\n"
	for _, context := range []string{"github", "job", "runner", "strategy"} {
		for _, member := range actions.Members(context) {
			if name := context + "." + member; name != "runner.debug" { // it is set only for debugging
				members += "  - { if: toJSON(" + name + ") == 'null', shell: sh, run: echo " + name + " is null; false }\n"
			}
		}
	}
	f.publish("acme/show", map[string]string{"members/action.yml": members, "docker/action.yml": `inputs: { dir: {} }
runs:
  using: docker
  image: docker://` + shopBase + `
  args: [sh, show, action, "${{ inputs.dir }}"]
  env: { UP_TO_IMAGE: action, UP_TO_WORKFLOW: action }`}, "v1")
	r := f.passes(variablesWorkflow, "--tenant", "shop")
	log := f.rawLog(r.ID+"/plain") + f.rawLog(r.ID+"/boxed")
	for column, place := range []string{"plain", "boxed", "action"} {
		got := map[string]string{}
		for _, m := range regexp.MustCompile(`(?m)^`+place+`: (\w+)=(.*)$`).FindAllStringSubmatch(log, -1) {
			got[m[1]] = m[2]
		}
		_, repository, _ := strings.Cut(got["GITHUB_REPOSITORY"], "/")
		for row := range strings.Lines(strings.TrimSpace(runnerVariables)) {
			cells := slices.DeleteFunc(strings.Fields(row)[:column+2], func(cell string) bool { return cell == "=" })
			want := strings.NewReplacer("~", "/home/runner", "@", repository).Replace(cells[len(cells)-1])
			value, set := got[cells[0]]
			if !set {
				value = "-"
			}
			if !regexp.MustCompile("^" + want + "$").MatchString(value) {
				t.Errorf("%s: %s is %q, want %s", place, cells[0], value, want)
			}
			delete(got, cells[0])
		}
		for name := range got {
			// slipway dev passes its Go and proxy settings on as the agent's step_env.
			fromAgent := strings.HasPrefix(name, "GO") || strings.HasSuffix(strings.ToUpper(name), "_PROXY")
			if !fromAgent && !otherVariables.MatchString(name) {
				t.Errorf("%s: %s is set, but not on GitHub", place, name)
			}
		}
	}
}

// actionsDockerConfig checks that Docker's settings stay where a job or its image has them, and gain the job's logins.
func actionsDockerConfig(_ *testing.T, f *actionsFleet) {
	f.passes(actionsWorkflow(`
  plain:
    runs-on: ubuntu-latest
    steps:
      - run: |
          test "$CI" = true
          sed -i 's/^{/{"imagesFormat":"from-home",/' ~/.docker/config.json
          echo '{"detachKeys":"ctrl-y"}' >config.json
          printf 'FROM `+shopBase+`\nENV DOCKER_CONFIG=/own\nCOPY config.json /own/\n' >Dockerfile
          docker build -t $SLIPWAY_REGISTRY/configured:1 .
          docker push $SLIPWAY_REGISTRY/configured:1
          docker images | grep from-home
  boxed:
    needs: plain
    runs-on: ubuntu-latest
    container: { image: `+ci.RegistryHost+`/shop/configured:1, env: { CI: own } }
    steps:
      - run: test "$CI $DOCKER_CONFIG" = "own /own" && grep ctrl-y /own/config.json | grep -q '"auth"'
  home:
    runs-on: ubuntu-latest
    container: `+shopBase+`
    steps:
      - run: test "$CI $DOCKER_CONFIG" = "true $HOME/.docker" && grep -q '"auth"' ~/.docker/config.json
`), "--tenant", "shop")
}
