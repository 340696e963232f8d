package actionsrunner

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"github.com/slipway-ci/slipway/agent/actions/jobdocker"
	"github.com/slipway-ci/slipway/shared/base/dirsize"
	"github.com/slipway-ci/slipway/shared/ci"
)

// processMark is the variable by which the processes of a step are found in the job's container.
const processMark = "RUNNER_TRACKING_ID"

// signalScript sends the signal $1 to the processes that have $2 in their environment. The engine
// cannot signal what it has started with exec.
const signalScript = `for p in /proc/[0-9]*; do grep -qs "$2" "$p/environ" && kill -"$1" "${p#/proc/}"; done 2>/dev/null; true`

// jobContainer runs processes in the job's `container`.
type jobContainer struct {
	engine *jobdocker.Client
	id     string
	env    map[string]string
	paths  pathMap
	// imageNode is the Node.js of the runner's image, and nodeDir the place for its copy.
	imageNode, nodeDir string

	mu   sync.Mutex
	node string // the program, once an action has needed it
}

func (j *job) startJobContainer(ctx context.Context, s containerSpec) error {
	j.log.say("Starting the job's container from %s", s.Image)
	paths := j.containerPaths()
	delete(s.Env, "HOME") // as on GitHub
	j.shareToolCache()
	args := []string{"--workdir", paths.toContainer(j.workspace)}
	args = slices.Concat(args, flags("--env", environ(j.containerVariables())), flags("--volume", j.binds(paths)))
	id, err := j.startContainer(ctx, s, &jobdocker.Container{Name: j.containerName(""), Entrypoint: []string{"tail", "-f", "/dev/null"}}, args)
	if err != nil {
		return err
	}
	described, err := j.inspect(ctx, id)
	if err != nil {
		return err
	}
	if !described.State.Running {
		return fmt.Errorf("it exited with code %d", described.State.ExitCode)
	}
	c := &jobContainer{engine: j.engine, id: id, env: parseEnviron(described.Config.Env), imageNode: j.local.node, nodeDir: j.path(nodeDir)}
	c.paths = paths
	user, err := c.capture(ctx, jobdocker.Command{Cmd: []string{"sh", "-c", "echo $(id -u):$(id -g)"}})
	if err == nil {
		_, err = c.capture(ctx, jobdocker.Command{Cmd: []string{"chown", "-R", user, ".", containerTools}, User: "0", WorkingDir: j.workspace})
		err = errors.Join(err, j.shareLogins(ctx, c, s, user))
	}
	if err != nil {
		j.log.say("Warning: cannot give the container's user the workspace and the registry logins: %v", err)
	}
	j.jobContext["container"] = j.describe(described)
	j.runner["tool_cache"] = j.path(toolDir)
	j.mounted = paths
	j.executor = c
	return nil
}

// maxSharedTools bounds the tool cache that each job with a container copies.
const maxSharedTools = 2 << 30

// shareToolCache copies the image's tool cache to where the engine can mount it. Without it, setup actions download their tools.
func (j *job) shareToolCache() {
	source := j.runner["tool_cache"]
	if source == j.path(toolDir) {
		return
	}
	size, err := dirsize.Of(source)
	if size > maxSharedTools {
		err = fmt.Errorf("it is larger than %s", ci.Size(maxSharedTools))
	}
	if err == nil {
		err = os.CopyFS(j.path(toolDir), os.DirFS(source))
	}
	if err != nil {
		j.log.say("Warning: the job's container does not get the tool cache of the runner's image: %v", err)
	}
}

// capture runs a command of the runner's own, and returns its output.
func (c *jobContainer) capture(ctx context.Context, command jobdocker.Command) (string, error) {
	var out strings.Builder
	err := exitStatus(c.engine.Exec(ctx, c.id, command, &out, io.Discard))
	return strings.TrimSpace(out.String()), err
}

func (c *jobContainer) searchPath() string {
	return cmp.Or(c.env["PATH"], "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin")
}

func (c *jobContainer) run(ctx context.Context, p process, out *output) error {
	if p.argv[0] == nodeCommand {
		if err := c.provideNode(ctx); err != nil {
			return err
		}
		p.argv[0] = c.node
	}
	for i, arg := range p.argv {
		p.argv[i] = c.paths.toContainer(arg)
	}
	command, mark := c.command(p)
	lasting := context.WithoutCancel(ctx)
	wait := func() error {
		return exitStatus(c.engine.Exec(lasting, c.id, command, &out.stdout, &out.stderr))
	}
	return supervise(ctx, wait, func(s syscall.Signal) { c.signal(lasting, mark, s) })
}

// command returns a process with the container's variables and paths, and the mark by which signal finds it.
func (c *jobContainer) command(p process) (_ jobdocker.Command, mark string) {
	mark = rand.Text()
	env := exemptEndpoint(merged(c.env, c.paths.variables(p.env)))
	env[processMark] = mark
	return jobdocker.Command{Cmd: p.argv, Env: environ(env), WorkingDir: c.paths.toContainer(p.dir)}, mark
}

func (c *jobContainer) signal(ctx context.Context, mark string, s syscall.Signal) {
	_, _ = c.capture(ctx, jobdocker.Command{Cmd: []string{"sh", "-c", signalScript, "sh", strconv.Itoa(int(s)), mark}, WorkingDir: "/"})
}

// sharedLibrary matches a line in which a dynamic loader lists a library, or itself.
var sharedLibrary = regexp.MustCompile(`(?m)^\s*(?:(\S+) => )?(/\S+) \(0x`)

// provideNode gives the container the Node.js of the runner's image, as GitHub does. If the
// container lacks its libraries, as Alpine does, it gets these and their loader too.
func (c *jobContainer) provideNode(ctx context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.node != "" {
		return nil
	}
	works := func(program string) bool {
		_, err := c.capture(ctx, jobdocker.Command{Cmd: []string{program, "-e", ""}, WorkingDir: "/"})
		if err == nil {
			c.node = program
		}
		return err == nil
	}
	if c.imageNode == "" {
		if works("node") {
			return nil
		}
		return errNoNode
	}
	node := filepath.Join(c.nodeDir, "node")
	if err := copyProgram(c.imageNode, node); err != nil || works(node) {
		return err
	}
	list := exec.CommandContext(ctx, c.imageNode, "--version")
	list.Env = []string{"LD_TRACE_LOADED_OBJECTS=1"}
	libraries, err := list.Output()
	loader := filepath.Join(c.nodeDir, "ld")
	for _, m := range sharedLibrary.FindAllStringSubmatch(string(libraries), -1) {
		target := loader
		if m[1] != "" && !strings.HasPrefix(m[1], "/") {
			target = filepath.Join(c.nodeDir, m[1])
		}
		err = errors.Join(err, copyProgram(m[2], target))
	}
	err = errors.Join(err, relink(node, c.paths.toContainer(loader)))
	if (err == nil && works(node)) || works("node") {
		return nil
	}
	return errors.Join(errors.New("the runner's Node.js does not start in the job's container; use an image with node on its PATH"), err)
}

func copyProgram(source, target string) error {
	in, err := os.Open(source)
	if err != nil {
		return err
	}
	defer in.Close()
	if err := os.MkdirAll(filepath.Dir(target), 0o755); err != nil {
		return err
	}
	out, err := os.OpenFile(target, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o755)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Close())
}
