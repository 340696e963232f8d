package actionsrunner

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/slipway-ci/slipway/agent/actions/actionsjob"
	"github.com/slipway-ci/slipway/agent/actions/jobdocker"
	"github.com/slipway-ci/slipway/shared/actions/actionsexpr"
)

// runDocker runs one stage of a Docker action in a new container.
func (x *execution) runDocker(ctx context.Context, inputs *actionsexpr.Object, out *output) error {
	j, a := x.job, x.step.action
	scope := x.scope(ctx)
	scope.Contexts["inputs"] = inputs
	defaults, err := evaluateVariables(scope, "runs.env", a.Runs.Env)
	if err != nil {
		return err
	}
	c := &jobdocker.Container{Name: j.containerName("." + x.number), Network: j.network}
	c.Entrypoint = splitArguments(cmp.Or(a.program(x.stage), memberText(inputs, "entrypoint")))
	if a.Runs.Args == nil {
		c.Cmd = splitArguments(memberText(inputs, "args"))
	}
	var args []scalar
	if err := evaluate(scope, "runs.args", a.Runs.Args, &args); err != nil {
		return err
	}
	for _, arg := range args {
		c.Cmd = append(c.Cmd, string(arg))
	}
	paths := j.actionPaths()
	x.env = merged(defaults, j.env, x.env)
	env := exemptEndpoint(merged(j.containerVariables(), paths.variables(x.variables(inputVariables(inputs)))))
	env["HOME"] = containerHome
	binds := append(j.binds(paths), j.Dir+":"+actionsjob.ContainerDir) // the job's container may have put such paths into GITHUB_ENV
	err = c.ApplyOptions(slices.Concat(flags("--env", environ(env)), flags("--volume", binds), []string{"--workdir", actionWorkspace}))
	if err != nil {
		return err
	}
	if image, ok := strings.CutPrefix(a.Runs.Image, dockerScheme); ok {
		c.Image = j.localImages(image)
		err = j.pull(ctx, c, jobdocker.Login{})
	} else {
		c.Image, err = j.buildAction(ctx, a)
	}
	if err != nil {
		return err
	}
	return j.runContainer(ctx, c, out)
}

func (j *job) runContainer(ctx context.Context, c *jobdocker.Container, out *output) error {
	lasting := context.WithoutCancel(ctx)
	id, err := j.engine.Create(lasting, c)
	if err != nil {
		return err
	}
	// The agent removes what a failed request leaves.
	defer func() { _ = j.engine.Remove(lasting, id) }()
	starting, started := context.WithTimeout(lasting, cleanUpWait)
	defer started()
	wait := func() error {
		defer started()
		return exitStatus(j.engine.Run(lasting, id, started, &out.stdout, &out.stderr))
	}
	return supervise(ctx, wait, func(s syscall.Signal) {
		<-starting.Done()
		_ = j.engine.Kill(lasting, id, int(s)) // it may have ended
	})
}

// buildAction returns the image of an action's Dockerfile. A local one is built for each use, because steps can change it.
func (j *job) buildAction(ctx context.Context, a *action) (string, error) {
	dockerfile := filepath.Join(a.dir, a.Runs.Image)
	image := fmt.Sprintf("slipway-action-%.8x:%s", sha256.Sum256([]byte(dockerfile)), j.Attempt)
	if j.images[image] && a.repository != "" {
		return image, nil
	}
	j.log.say("::group::Build the action's image")
	defer j.log.say("::endgroup::")
	out := newOutput(j.log)
	defer out.finish()
	var err error
	// BuildKit, which GitHub uses, needs a session that only its client provides.
	if exec.CommandContext(ctx, "docker", "buildx", "version").Run() == nil {
		argv := []string{"docker", "buildx", "build", "--builder=default", "--tag", image, "--file", dockerfile, "."}
		for name := range parseEnviron(j.proxyVariables()) {
			argv = append(argv, "--build-arg", name) // the value, which may have a password, comes from the environment
		}
		err = j.local.run(ctx, process{argv: argv, dir: filepath.Dir(dockerfile)}, out)
	} else {
		err = j.engine.Build(ctx, dockerfile, image, j.dockerConfig(), parseEnviron(j.proxyVariables()), &out.stdout)
	}
	if err != nil {
		return "", fmt.Errorf("cannot build the action's image: %w", err)
	}
	j.images[image] = true
	return image, nil
}

// removeActionImages deletes the job's images, and keeps their layers as the cache of later builds.
// Disk clean-up takes what a failed request leaves.
func (j *job) removeActionImages(ctx context.Context) {
	for image := range j.images {
		// Without a tag, the engine would delete the last layer too. Jobs never run an image by this one.
		repository, _, _ := strings.Cut(image, ":")
		_ = j.engine.Tag(ctx, image, repository+":cache")
		_ = j.engine.RemoveImage(ctx, image)
	}
}

var argumentToken = regexp.MustCompile(`(?s)\\*"|.`)

// splitArguments splits with.args as GitHub does. Only double quotes group words, and a backslash
// escapes only before one. Actions that pass "$*" to a shell rely on getting single quotes unchanged.
func splitArguments(line string) (args []string) {
	quoted, inWord := false, false
	for _, token := range argumentToken.FindAllString(strings.TrimSpace(line), -1) {
		if !quoted && (token == " " || token == "\t") {
			inWord = false
			continue
		}
		if !inWord {
			args = append(args, "")
			inWord = true
		}
		if backslashes, isQuote := strings.CutSuffix(token, `"`); isQuote {
			token = backslashes[:len(backslashes)/2]
			if len(backslashes)%2 == 1 {
				token += `"`
			} else {
				quoted = !quoted
			}
		}
		args[len(args)-1] += token
	}
	return args
}
