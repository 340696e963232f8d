// Package demo implements `slipway demo`, which drives this binary as a user would.
package demo

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/agent/builds/dockerclient"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/onboarding/dev"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/shellword"
)

// demo runs this binary as a user would: every line that starts with $ is a real command.
type demo struct {
	cli     *cli.Env
	project project
	self    string // this binary
	root    string // the repository that commands run in
	dir     string // everything temporary
	docker  bool
	fleet   *exec.Cmd
	told    cli.Announcement
	env     []string
	rows    [][]string
	run     string // id of the first run
	pushes  int
	images  map[string]bool

	pushedRunID string // started by the last push
	released    string // the commit in production
}

type options struct{ noDocker, chaos, self bool }

// Command returns `slipway demo`.
func Command(env *cli.Env) *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Build and deploy an example service in a temporary fleet",
		Long: `Start a temporary fleet, link a git repository and push the service in
deploy/examples/hello to it, which builds, tests and packages the service.
The demo also skips a step, retries a step and downloads an artifact. With Docker it then
promotes the service through beta and an approval to production, and shows a bad release
rolling back. Run it in a clone of Slipway, with Go and git installed. It pulls no images,
and removes everything it creates.

With --chaos, the demo starts three coordinators, two agents and S3 on loopback. While
two builds and a test run, it sends SIGKILL to the leader, an agent, S3 and (as root) a
Docker engine of its own. It then checks that each step took one attempt and that each
log is complete, by its SHA-256 checksum.`,
		Args: cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error { return run(cmd.Context(), env, o) },
	}
	f := cmd.Flags()
	f.BoolVar(&o.noDocker, "no-docker", false, "run steps as processes, even if Docker is available")
	f.BoolVar(&o.chaos, "chaos", false, "kill parts of a cluster while it builds")
	f.BoolVar(&o.self, "self", false, "build the clone's own commit instead of the example; takes several minutes")
	return cmd
}

func run(ctx context.Context, env *cli.Env, o options) error {
	if o.chaos && o.self {
		return cli.Usagef("--chaos and --self are different demos: choose one")
	}
	if o.chaos {
		return runChaos(ctx, env, o.noDocker)
	}
	d := &demo{cli: env, project: exampleProject}
	if o.self {
		d.project = selfProject
	}
	err := d.play(ctx, o.noDocker)
	return errors.Join(err, d.cleanUp())
}

// play is the demo from beginning to end.
func (d *demo) play(ctx context.Context, noDocker bool) error {
	begun := time.Now()
	if err := d.prepare(ctx, noDocker); err != nil {
		return err
	}
	if err := d.startFleet(ctx); err != nil {
		return err
	}
	for _, scene := range []func(context.Context) error{
		d.link, d.cold, d.skipStep, d.fetchArtifact, d.showStatus, d.retryStep, d.showAudit,
		d.createEnvironments, d.warm, d.promote, d.rollBack, d.showServing,
	} {
		if err := scene(ctx); err != nil {
			return err
		}
	}
	d.title("Summary")
	d.row("total", time.Since(begun), "the demo now removes the fleet, its data and its images")
	return render.Table(d.cli.Out, []string{"WHAT", "TOOK", "RESULT"}, d.rows)
}

func (d *demo) title(text string) {
	fmt.Fprintf(d.cli.Out, "\n%s\n", d.cli.Style(d.cli.Out).Bold("── "+text))
}

func (d *demo) row(what string, took time.Duration, result string) {
	d.rows = append(d.rows, []string{what, render.Duration(took), result})
}

// prepare creates the repository to build and, if Docker is available, the step image.
func (d *demo) prepare(ctx context.Context, noDocker bool) error {
	clone, err := findClone()
	if err != nil {
		return err
	}
	if _, err := exec.LookPath("go"); err != nil {
		return cli.Usagef("the demo compiles Go code: install Go and add it to PATH")
	}
	if d.self, err = os.Executable(); err != nil {
		return err
	}
	// The path is short because sockets below it are limited to 108 bytes.
	if d.dir, err = os.MkdirTemp("", "slipway-"); err != nil {
		return err
	}
	d.root = clone
	if source := d.project.source; source != "" {
		d.root = filepath.Join(d.dir, filepath.Base(source))
		if err := newRepository(ctx, filepath.Join(clone, source), d.root); err != nil {
			return err
		}
		fmt.Fprintf(d.cli.Out, "copied %s to the git repository %s\n", source, d.root)
	}
	d.docker = !noDocker && dockerAnswers(ctx)
	if !d.docker {
		fmt.Fprintln(d.cli.Out, "steps run as processes; with a Docker engine (deploy/docker-engine.sh starts one) they run in containers")
		return nil
	}
	d.images = dockerImages(ctx)
	d.title("Build the step image from this host's Go, git and Docker client")
	begun := time.Now()
	if err := d.program(ctx, filepath.Join(clone, imageScript)); err != nil {
		return err
	}
	d.row("step image", time.Since(begun), stepImage)
	return nil
}

// dockerAnswers asks the engine for a sign of life.
func dockerAnswers(ctx context.Context) bool {
	return dev.UseDockerContext(ctx) == nil && dockerAnswersAt(ctx, dev.DockerSocket())
}

func dockerAnswersAt(ctx context.Context, socket string) bool {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	api, err := dockerclient.New("unix://" + socket)
	if err != nil {
		return false
	}
	_, err = api.Ping(ctx)
	return err == nil
}

// startFleet starts a fleet of its own and waits for its announcement.
func (d *demo) startFleet(ctx context.Context) error {
	d.title("Start a fleet: coordinator, agent, S3 and registry in one process")
	begun := time.Now()
	args := []string{"dev", "--data", filepath.Join(d.dir, "d"), "--listen", "127.0.0.1:0", "-o", "json"}
	if !d.docker {
		args = append(args, "--no-docker")
	}
	logFile, err := os.Create(filepath.Join(d.dir, "dev.log"))
	if err != nil {
		return err
	}
	defer logFile.Close()
	d.fleet = exec.Command(d.self, args...) // not bound to ctx: it is stopped by a signal
	d.fleet.Stderr = logFile
	d.fleet.Env = append(os.Environ(), "XDG_STATE_HOME="+filepath.Join(d.dir, "state"))
	d.fleet.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGINT} // Ctrl-C reaches it once, from here
	out, err := d.fleet.StdoutPipe()
	if err != nil {
		return err
	}
	if err := d.fleet.Start(); err != nil {
		return err
	}
	line, err := firstLine(ctx, out)
	if err == nil {
		err = json.Unmarshal(line, &d.told)
	}
	if err != nil {
		text, _ := os.ReadFile(logFile.Name())
		return fmt.Errorf("the fleet did not start: %w\n%s", err, bytes.TrimSpace(text))
	}
	token, err := cli.ReadToken(d.told.TokenFile)
	if err != nil {
		return err
	}
	d.env = append(os.Environ(), "SLIPWAY_URL="+d.told.URL, "SLIPWAY_TOKEN="+token)
	d.row("fleet ready", time.Since(begun), d.told.URL)
	return d.slipway(ctx, "agent", "ls")
}

// firstLine reads one line, or gives up with the context.
func firstLine(ctx context.Context, out interface{ Read([]byte) (int, error) }) ([]byte, error) {
	type answer struct {
		line []byte
		err  error
	}
	got := make(chan answer, 1)
	tasks := lifecycle.NewTasks(context.Background())
	tasks.Go("first line", func(context.Context) {
		line, err := bufio.NewReader(out).ReadBytes('\n')
		got <- answer{line, err}
	})
	timer := time.NewTimer(time.Minute)
	defer timer.Stop()
	select {
	case a := <-got:
		return a.line, a.err
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-timer.C:
		return nil, errors.New("no output for a minute")
	}
}

// slipway runs a command of this binary, shown and live.
func (d *demo) slipway(ctx context.Context, args ...string) error {
	fmt.Fprintf(d.cli.Out, "%s\n", d.cli.Style(d.cli.Out).Dim("$ slipway "+shellWords(args)))
	return d.program(ctx, d.self, args...)
}

// shellWords writes arguments as one would type them.
func shellWords(args []string) string {
	words := make([]string, len(args))
	for i, a := range args {
		words[i] = a
		if strings.ContainsAny(a, " \t*?$'\"") {
			words[i] = shellword.Quote(a)
		}
	}
	return strings.Join(words, " ")
}

// ask runs a command of this binary and returns what it printed.
func (d *demo) ask(ctx context.Context, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, d.self, args...)
	cmd.Env, cmd.Dir, cmd.Stderr = d.env, d.root, d.cli.Err
	out, err := cmd.Output()
	if err != nil {
		return out, fmt.Errorf("slipway %s: %w", strings.Join(args, " "), err)
	}
	return out, nil
}

func (d *demo) program(ctx context.Context, name string, args ...string) error {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env, cmd.Dir, cmd.Stdout, cmd.Stderr = d.env, d.root, d.cli.Out, d.cli.Err
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGINT) }
	cmd.WaitDelay = 5 * time.Second
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s %s: %w", filepath.Base(name), strings.Join(args, " "), err)
	}
	return nil
}

// code runs a command and returns its exit code.
func (d *demo) code(ctx context.Context, args ...string) (int, error) {
	err := d.slipway(ctx, args...)
	exit, isExit := errors.AsType[*exec.ExitError](err)
	if isExit && ctx.Err() == nil && exit.Exited() {
		return exit.ExitCode(), nil
	}
	return 0, err
}
