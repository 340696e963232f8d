package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/base/launch"
	"github.com/slipway-ci/slipway/shared/base/freeport"
	"github.com/slipway-ci/slipway/shared/base/retry"
)

// wideFleet is a bucket behind a proxy that counts, a coordinator, and the agents "one" and "two", each in its own process.
type wideFleet struct {
	*fleet
	bed     *bed
	home    string
	bucket  *launch.Process
	proxy   *httptest.Server
	servers []*launch.Process // whose costs count, in the order of their starts
	page    *http.Client
	counts
}

const (
	wideBucket = "bench"
	wideKey    = "bench-secret"
	// recentRuns is how many finished runs the coordinator keeps before it archives them.
	recentRuns = 100
)

// startWideFleet returns a fleet that the caller must stop, also after an error.
func startWideFleet(ctx context.Context, b *bed, g wideGroup) (*wideFleet, error) {
	f := &wideFleet{fleet: &fleet{}, bed: b, home: filepath.Join(b.home, g.name), page: &http.Client{Transport: &http.Transport{DisableCompression: true}}}
	f.env = append(os.Environ(), "HOME="+f.home, "XDG_STATE_HOME="+f.home, "XDG_CONFIG_HOME="+f.home, "NO_COLOR=1",
		"AWS_ACCESS_KEY_ID="+wideBucket, "AWS_SECRET_ACCESS_KEY="+wideKey, "AWS_EC2_METADATA_DISABLED=true",
		"GIT_AUTHOR_NAME=bench", "GIT_AUTHOR_EMAIL=bench@example.invalid", "GIT_COMMITTER_NAME=bench", "GIT_COMMITTER_EMAIL=bench@example.invalid")
	addrs, err := freeport.Reserve(4)
	if err == nil {
		err = os.Mkdir(f.home, 0o755)
	}
	if err == nil {
		f.bucket, err = f.start("bucket", "s3dev", "--data", filepath.Join(f.home, "bucket"), "--listen", addrs[0], "--bucket", wideBucket)
	}
	if err != nil {
		return f, err
	}
	f.proxy = httptest.NewServer(f.countingProxy(addrs[0]))
	config := fmt.Sprintf("data_dir: %q\nlisten: %s\nnode_listen: %s\ngossip_listen: %s\nbootstrap_expect: 1\nretention: { max_runs: %d }\n"+
		"store: { endpoint: %q, region: us-east-1, bucket: %s, access_key: %[7]s, secret_key: %s }\n",
		filepath.Join(f.home, "coordinator"), addrs[1], addrs[2], addrs[3], recentRuns, f.proxy.URL, wideBucket, wideKey)
	if b.pprof != "" {
		config += "debug_listen: " + b.pprof + "\n"
	}
	err = os.WriteFile(filepath.Join(f.home, "coordinator.yaml"), []byte(config), 0o600)
	if err == nil {
		err = f.serve("coordinator", f.fleet, "coordinator", "--config", "coordinator.yaml")
	}
	if err == nil {
		err = f.connect()
	}
	if err != nil {
		return f, err
	}
	f.env = append(f.env, "SLIPWAY_URL="+f.URL, "SLIPWAY_TOKEN="+f.token)
	return f, errors.Join(f.addAgent(ctx, addrs[2], "one", g.docker), f.addAgent(ctx, addrs[2], "two", false))
}

func (f *wideFleet) command(args ...string) *exec.Cmd {
	cmd := exec.Command(f.bed.bin, args...) // not tied to a context, because stop ends the servers in order
	cmd.Env, cmd.Dir = f.env, f.home
	return cmd
}

func (f *wideFleet) start(name string, args ...string) (*launch.Process, error) {
	cmd := f.command(args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	return launch.Start(cmd, filepath.Join(f.home, name+".log"))
}

func (f *wideFleet) serve(name string, announcement any, args ...string) error {
	p, err := startServer(f.command(append(args, "-o", "json")...), filepath.Join(f.home, name+".log"), announcement)
	if err == nil {
		f.servers = append(f.servers, p)
	}
	return err
}

func (f *wideFleet) addAgent(ctx context.Context, coordinator, name string, docker bool) error {
	token, err := f.command("agent", "token", "create", "--quiet").Output()
	if err != nil {
		return fmt.Errorf("cannot create a join token: %w", err)
	}
	dir := filepath.Join(f.home, name)
	err = f.cli(f.home, "agent", "join", coordinator, "--token", strings.TrimSpace(string(token)), "--data", dir, "--name", name)(ctx)
	if err != nil {
		return err
	}
	settings := []string{"notice.ec2=off", "reclaim=pulled", "warm_networks=0", "gossip.listen=127.0.0.1:0", "tags=host=" + name, "slots=4"}
	if !docker {
		settings = append(settings, "executors=process", "docker_host=unix://"+filepath.Join(f.home, "no-docker.sock"))
	}
	args := []string{"agent", "run", "--cancel-on-stop", "--data", dir}
	for _, setting := range settings {
		args = append(args, "--set", setting)
	}
	return f.serve(name, new(any), args...)
}

func (f *wideFleet) stop() (err error) {
	for _, p := range slices.Backward(f.servers) {
		err = errors.Join(err, stopServer(p))
	}
	if f.proxy != nil {
		f.proxy.Close()
	}
	if f.bucket != nil {
		f.bucket.Kill()
	}
	if !f.bed.keep {
		err = errors.Join(err, os.RemoveAll(f.home))
	}
	return err
}

// cli returns an operation that runs the CLI in a directory, and discards its output.
func (f *wideFleet) cli(dir string, args ...string) func(context.Context) error {
	return func(ctx context.Context) error {
		state, err := f.execute(ctx, dir, f.bed.bin, args...)
		if state != nil {
			usage, _ := state.SysUsage().(*syscall.Rusage) // always on Linux
			f.clientCPU.Add(int64(state.UserTime() + state.SystemTime()))
			f.clientPeak.Store(max(f.clientPeak.Load(), usage.Maxrss<<10))
		}
		return err
	}
}

// shell runs a script in the round's directory, and returns its CPU time.
func (w *wideRound) shell(ctx context.Context, script string) (time.Duration, error) {
	state, err := w.execute(ctx, w.dir, "bash", "-eo", "pipefail", "-c", script)
	if err != nil {
		return 0, err
	}
	return state.UserTime() + state.SystemTime(), nil
}

func (f *wideFleet) execute(ctx context.Context, dir, program string, args ...string) (*os.ProcessState, error) {
	var problems strings.Builder
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env, cmd.Dir, cmd.Stderr = f.env, dir, &problems
	err := cmd.Run()
	if err != nil {
		err = fmt.Errorf("%s %s: %w\n%s", filepath.Base(program), strings.Join(args, " "), err, problems.String())
	}
	return cmd.ProcessState, err
}

// await polls until a condition holds.
func await(ctx context.Context, what string, holds func() (bool, error)) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Minute)
	defer cancel()
	for {
		ok, err := holds()
		if ok || err != nil {
			return err
		}
		if !retry.Pause(ctx, 50*time.Millisecond) {
			return fmt.Errorf("stopped waiting until %s: %w", what, context.Cause(ctx))
		}
	}
}
