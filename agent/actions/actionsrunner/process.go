package actionsrunner

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/kballard/go-shellquote"

	"github.com/slipway-ci/slipway/agent/runs/stepshell"
	"github.com/slipway-ci/slipway/shared/actions/actioncache"
	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
)

// nodeCommand stands for the Node.js that runs actions, whatever a step has put on PATH.
const nodeCommand = "slipway-node"

// executor runs the processes of a job: in the step's own container, or in the job's `container`.
type executor interface {
	// run returns when the process has ended and out has its output. If ctx ends, it stops the process.
	run(ctx context.Context, p process, out *output) error
	// shell is stepshell.Server.Run.
	shell(ctx context.Context, place *shellPlace, c stepshell.Command) (int, error)
	// searchPath returns the PATH of the image.
	searchPath() string
}

type process struct {
	argv []string
	env  map[string]string
	dir  string
}

// exitError is the exit code of a process that failed.
type exitError int

func (e exitError) Error() string { return fmt.Sprintf("the process exited with code %d", int(e)) }

func exitStatus(code int, err error) error {
	if err == nil && code != 0 {
		return exitError(code)
	}
	return err
}

func environ(env map[string]string) (list []string) {
	for name, value := range env {
		list = append(list, name+"="+value)
	}
	return list
}

// withProcess calls run with the step's command files in place, and then applies what the process has requested.
func (x *execution) withProcess(ctx context.Context, run func(context.Context, *output) error) error {
	if err := context.Cause(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if !x.outlivesCancel(ctx) {
		defer context.AfterFunc(x.job.stop, func() { cancel(errCanceled) })()
	}
	if err := x.job.provideTemp(); err != nil {
		return err
	}
	for _, name := range commandFiles {
		if err := writeShared(x.github[name], nil); err != nil {
			return err
		}
	}
	x.job.log.beginProcess()
	out := newOutput(x.job.log)
	err := run(ctx, out)
	if err != nil {
		err = cmp.Or(context.Cause(ctx), err)
	}
	invalidCommand := x.applyCommands(out.finish())
	invalidFile := x.applyFiles()
	return cmp.Or(err, invalidCommand, invalidFile)
}

// writeShared writes a file that any user of a container can change and execute. An earlier step may have emptied RUNNER_TEMP.
func writeShared(name string, data []byte) error {
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return err
	}
	// A process that another step forks meanwhile would keep the file open for writing, and executing it would fail.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	if err := os.WriteFile(name, data, 0o600); err != nil {
		return err
	}
	return os.Chmod(name, 0o777)
}

// variables returns the environment of the step's process, without that of its image.
func (x *execution) variables(inputs map[string]string) map[string]string {
	j := x.job
	env := merged(j.defaults, j.env, x.env, x.step.saved, inputs, j.fixed)
	for name, value := range x.github {
		env["GITHUB_"+strings.ToUpper(name)] = value
	}
	for name, value := range j.runner {
		env["RUNNER_"+strings.ToUpper(name)] = value
	}
	actioncache.UseOwnToken(env, j.Token, j.forgeAPI)
	return env
}

// exemptEndpoint keeps requests to the job endpoint away from an HTTP proxy.
func exemptEndpoint(env map[string]string) map[string]string {
	proxied := false
	for _, name := range []string{"http_proxy", "https_proxy", "all_proxy"} {
		proxied = proxied || env[name] != "" || env[strings.ToUpper(name)] != ""
	}
	either := cmp.Or(env["no_proxy"], env["NO_PROXY"])
	if !proxied && either == "" {
		return env
	}
	for _, name := range []string{"no_proxy", "NO_PROXY"} {
		hosts := cmp.Or(env[name], either)
		if hosts != "*" {
			env[name] = strings.TrimPrefix(hosts+","+jobendpoint.Host, ",")
		}
	}
	return env
}

// start runs a script or a JavaScript action. p.env has only the action's inputs.
func (x *execution) start(ctx context.Context, p process, out *output) error {
	err := x.job.tools.setPaths(x.job.paths, x.job.path(tempDir))
	if err != nil {
		return err
	}
	x.notePlace(p.dir)
	p.env = x.processVariables(p.env)
	return x.job.executor.run(ctx, p, out)
}

// processVariables is variables with the additions to PATH.
func (x *execution) processVariables(inputs map[string]string) map[string]string {
	j := x.job
	env := x.variables(inputs)
	if len(j.paths) > 0 {
		env["PATH"] = strings.Join(j.paths, ":") + ":" + cmp.Or(env["PATH"], j.executor.searchPath())
	}
	return env
}

// shells has the arguments and the file extension of the shells that GitHub knows by name.
var shells = map[string]struct{ args, extension string }{
	"bash":       {"--noprofile --norc -e -o pipefail {0}", ".sh"},
	"sh":         {"-e {0}", ".sh"},
	"python":     {"{0}", ".py"},
	"pwsh":       {`-command ". '{0}'"`, ".ps1"},
	"powershell": {`-command ". '{0}'"`, ".ps1"},
}

func (x *execution) runScript(ctx context.Context, out *output) error {
	j, s := x.job, x.step
	keys, err := evaluateVariables(x.processScope(ctx), "run", object{"script": string(*s.Run), "shell": string(s.Shell), "dir": string(s.Dir)})
	if err != nil {
		return err
	}
	script, shell, dir := keys["script"], strings.TrimSpace(keys["shell"]), keys["dir"]
	if x.frame.caller == nil { // defaults do not reach composite actions
		shell = cmp.Or(shell, string(j.settings.Run.Shell))
		dir = cmp.Or(dir, string(j.settings.Run.Dir))
	}
	if shell == "" && j.executor == j.local && j.local.find("bash") != "" {
		shell = "bash -e {0}"
	}
	program, args, _ := strings.Cut(cmp.Or(shell, "sh"), " ")
	known := shells[program]
	args = cmp.Or(args, known.args)
	argv, err := shellquote.Split(program + " " + args)
	if err != nil || !strings.Contains(args, "{0}") {
		return fmt.Errorf("invalid shell %q; a custom shell needs {0} for the script, as in perl {0}", shell)
	}
	if known.extension == ".ps1" {
		script = "$ErrorActionPreference = 'stop'\n" + script + "\nif (Test-Path variable:LASTEXITCODE) { exit $LASTEXITCODE }"
	}
	file := filepath.Join(j.path(tempDir), "script-"+x.number+known.extension)
	if err := writeShared(file, []byte(script)); err != nil {
		return err
	}
	for i := range argv {
		argv[i] = strings.ReplaceAll(argv[i], "{0}", file)
	}
	if !filepath.IsAbs(dir) {
		dir = filepath.Join(j.workspace, dir)
	}
	err = j.tools.addScript(script, merged(j.env, x.env))
	if err != nil {
		return err
	}
	return x.start(ctx, process{argv: argv, dir: dir}, out)
}
