package demo

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/cluster/coordinatord"
	"github.com/slipway-ci/slipway/cmd/slipway/onboarding/dev"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/base/freeport"
	"github.com/slipway-ci/slipway/shared/base/id"
)

// chaosDemo runs a cluster of real processes on loopback, kills one after the
// other while builds run, and looks whether a build noticed.
type chaosDemo struct {
	demo
	store        *part
	engine       *part            // nil: steps are processes
	coordinators map[string]*part // by node id
	agents       map[string]*part // by name
	urls         []string
}

// ownNetwork is the variable that tells the demo that it has a network of its own.
const ownNetwork = "SLIPWAY_DEMO_OWN_NETWORK"

// runChaos is the demo, within a network of its own where it has a Docker engine of
// its own: there that one disturbs nobody.
func runChaos(ctx context.Context, env *cli.Env, noDocker bool) error {
	if os.Getenv(ownNetwork) != "" {
		if err := loopbackUp(); err != nil {
			return err
		}
		return playChaos(ctx, env, true)
	}
	if _, err := exec.LookPath("dockerd"); noDocker || err != nil || os.Geteuid() != 0 {
		return playChaos(ctx, env, false)
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, self, "demo", "--chaos")
	cmd.Stdout, cmd.Stderr, cmd.Env = env.Out, env.Err, append(os.Environ(), ownNetwork+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Setpgid: true, Pdeathsig: syscall.SIGINT} // Ctrl-C reaches it once, from here
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGINT) }
	cmd.WaitDelay = time.Minute
	err = cmd.Run()
	exit, isExit := errors.AsType[*exec.ExitError](err)
	switch {
	case err == nil:
		return nil
	case isExit:
		return &cli.ExitError{Code: max(1, exit.ExitCode())} // it has said why
	}
	return fmt.Errorf("cannot give the demo a network of its own, which its Docker engine needs; --no-docker runs without one: %w", err)
}

func playChaos(ctx context.Context, env *cli.Env, docker bool) error {
	d := &chaosDemo{demo: demo{cli: env, docker: docker}, coordinators: map[string]*part{}, agents: map[string]*part{}}
	err := d.play(ctx)
	if err != nil {
		d.showLogs()
	}
	return errors.Join(err, d.cleanUp())
}

func (d *chaosDemo) play(ctx context.Context) error {
	begun := time.Now()
	for _, scene := range []func(context.Context) error{d.prepare, d.bringUp} {
		if err := scene(ctx); err != nil {
			return err
		}
	}
	built := time.Now()
	for _, scene := range []func(context.Context) error{d.submit, d.killLeader, d.killAgent, d.killStore, d.killEngine, d.judge} {
		if err := scene(ctx); err != nil {
			return err
		}
	}
	d.title("Summary")
	d.row("submit to finish", time.Since(built), "no build was lost")
	d.row("total", time.Since(begun), "the demo now removes the cluster and its data")
	return render.Table(d.cli.Out, []string{"WHAT", "TOOK", "RESULT"}, d.rows)
}

func (d *chaosDemo) prepare(ctx context.Context) error {
	var err error
	if d.self, err = os.Executable(); err != nil {
		return err
	}
	if d.dir, err = os.MkdirTemp("", "slipway-"); err != nil {
		return err
	}
	d.root = d.dir
	d.env = append(os.Environ(), "XDG_STATE_HOME="+d.dir+"/state", "XDG_CONFIG_HOME="+d.dir+"/config",
		"AWS_ACCESS_KEY_ID=demo", "AWS_SECRET_ACCESS_KEY="+id.Secret(20))
	if !d.docker {
		fmt.Fprintln(d.cli.Out, "steps run as processes; as root with dockerd installed, they are Docker builds on an engine that the demo also kills")
		return nil
	}
	d.title("Start a private Docker engine with live-restore, and build the step image")
	begun := time.Now()
	d.env = append(d.env, "DOCKER_HOST="+engineHost(d.dir+"/e"), "DEMO_IMAGE_GO=no")
	if err := os.Mkdir(d.dir+"/e", 0o700); err != nil {
		return err
	}
	d.engine = &part{name: "the Docker engine", args: engine(d.dir + "/e"), env: d.env, log: d.dir + "/dockerd.log"}
	if err := d.startEngine(ctx); err != nil {
		return err
	}
	clone, err := findClone()
	if err != nil {
		return err
	}
	if err := d.program(ctx, filepath.Join(clone, imageScript), chaosImage); err != nil {
		return err
	}
	d.row("engine and image", time.Since(begun), chaosImage)
	return nil
}

const chaosImage = "slipway-demo/tools:latest"

// bringUp starts store, coordinators and agents, as their operators would.
func (d *chaosDemo) bringUp(ctx context.Context) error {
	d.title("Start S3, three coordinators in three zones, and two agents")
	begun := time.Now()
	if err := d.startStore(ctx); err != nil {
		return err
	}
	if err := d.found(ctx); err != nil {
		return err
	}
	if err := d.joinAgents(ctx); err != nil {
		return err
	}
	d.row("cluster ready", time.Since(begun), fmt.Sprintf("%d coordinators, %d agents", len(d.coordinators), len(d.agents)))
	if err := d.slipway(ctx, "cluster", "members"); err != nil {
		return err
	}
	return d.slipway(ctx, "agent", "ls")
}

func (d *chaosDemo) startStore(ctx context.Context) error {
	addrs, err := freeport.Reserve(1)
	if err != nil {
		return err
	}
	d.store = d.part("the S3 server", "s3dev", "--data", d.dir+"/s3", "--listen", addrs[0])
	if err := d.store.start(); err != nil {
		return err
	}
	_, err = d.store.told(ctx)
	d.told.S3Endpoint = "http://" + addrs[0]
	return err
}

// part describes a process of this program.
func (d *chaosDemo) part(name string, args ...string) *part {
	return &part{
		name: name, args: append([]string{d.self, "-o", "json"}, args...), env: d.env, json: true,
		log: filepath.Join(d.dir, strings.ReplaceAll(name, " ", "-")+".log"),
	}
}

// found starts three coordinators that make one cluster.
func (d *chaosDemo) found(ctx context.Context) error {
	secret := d.dir + "/cluster.secret"
	if _, err := d.ask(ctx, "cluster", "init", "--secret", secret); err != nil {
		return err
	}
	var addrs [3][]string
	var seeds []string
	for i := range addrs {
		var err error
		if addrs[i], err = freeport.Reserve(3); err != nil {
			return err
		}
		seeds = append(seeds, addrs[i][2])
		d.urls = append(d.urls, "http://"+addrs[i][0])
	}
	var parts []*part
	for i, a := range addrs {
		zone := string(rune('a' + i))
		p := d.part("coordinator "+zone, "coordinator", "--data-dir", d.dir+"/c"+zone, "--zone", zone,
			"--listen", a[0], "--node-listen", a[1], "--gossip-listen", a[2], "--seeds", strings.Join(seeds, ","),
			"--bootstrap-expect", "3", "--secret-file", secret,
			"--set", "store.endpoint="+d.told.S3Endpoint, "--set", "store.bucket="+dev.Bucket, "--set", "store.path_style=true",
			"--set", "raft_multiplier=1", "--set", "store.region="+dev.Region)
		parts = append(parts, p)
		if err := p.start(); err != nil {
			return err
		}
	}
	for _, p := range parts {
		line, err := p.told(ctx)
		if err != nil {
			return err
		}
		var a coordinatord.Announcement
		if err := json.Unmarshal(line, &a); err != nil {
			return fmt.Errorf("%s said %q: %w", p.name, line, err)
		}
		d.coordinators[a.Node], d.told.TokenFile = p, a.TokenFile
	}
	token, err := cli.ReadToken(d.told.TokenFile)
	if err != nil {
		return err
	}
	d.told.URL = strings.Join(d.urls, ",")
	d.env = append(d.env, "SLIPWAY_URL="+d.told.URL, "SLIPWAY_TOKEN="+token)
	return nil
}

// joinAgents makes this host two agents, each with one line, as it were on two.
func (d *chaosDemo) joinAgents(ctx context.Context) error {
	token, err := d.quietly(ctx, "agent", "token", "create", "--uses", "2", "--ttl", "10m")
	if err != nil {
		return err
	}
	members, err := d.members(ctx)
	if err != nil {
		return err
	}
	for i, name := range []string{"one", "two"} {
		dir := d.dir + "/" + name
		if _, err := d.ask(ctx, "agent", "join", members[i].Address, "--token", strings.TrimSpace(string(token)),
			"--data", dir, "--name", name, "--zone", members[i].Zone); err != nil {
			return err
		}
		executors := "process"
		if d.docker {
			executors = "docker"
		}
		p := d.part("agent "+name, "agent", "run", "--cancel-on-stop", "--data", dir, "--set", "executors="+executors, "--set", "slots=4")
		if err := p.start(); err != nil {
			return err
		}
		if _, err := p.told(ctx); err != nil {
			return err
		}
		d.agents[name] = p
	}
	return nil
}

type chaosMember struct{ Node, State, Zone, Address string }

func (d *chaosDemo) members(ctx context.Context) ([]chaosMember, error) {
	out, err := d.ask(ctx, "cluster", "members", "-o", "json")
	if err != nil {
		return nil, err
	}
	var list struct{ Members []chaosMember }
	if err := json.Unmarshal(out, &list); err != nil {
		return nil, fmt.Errorf("cannot read the members: %w", err)
	}
	return list.Members, nil
}

// until looks again and again whether something is so.
func (d *chaosDemo) until(ctx context.Context, what string, so func() (bool, error)) error {
	late := time.NewTimer(time.Minute)
	defer late.Stop()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		ok, err := so()
		if ok && err == nil {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		case <-late.C:
			return errors.Join(fmt.Errorf("waited a minute for %s", what), err)
		}
	}
}

// showLogs prints the last words of every process, for who has to find out why.
func (d *chaosDemo) showLogs() {
	files, _ := filepath.Glob(d.dir + "/*.log") // the pattern is good
	for _, f := range files {
		if text, err := os.ReadFile(f); err == nil {
			fmt.Fprintf(d.cli.Err, "== %s\n%s\n", filepath.Base(f), lastLines(string(text), 8))
		}
	}
}

// cleanUp ends every process, agents first, and deletes what there was.
func (d *chaosDemo) cleanUp() error {
	var errs []error
	if d.fleet != nil && d.fleet.Process != nil && d.fleet.ProcessState == nil {
		_ = d.fleet.Process.Kill()
		_ = d.fleet.Wait()
	}
	for _, p := range slices.Concat(slices.Collect(maps.Values(d.agents)), slices.Collect(maps.Values(d.coordinators)), []*part{d.store}) {
		if p != nil {
			errs = append(errs, p.end())
		}
	}
	errs = append(errs, d.endEngine())
	if d.dir != "" {
		errs = append(errs, os.RemoveAll(d.dir))
	}
	return errors.Join(errs...)
}

func digest(text []byte) string {
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:])
}

func attempts(run *pb.Run) (most int) {
	for _, s := range run.GetSteps() {
		most = max(most, len(s.GetAttempts()))
	}
	return most
}
