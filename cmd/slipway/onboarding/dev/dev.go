// Package dev implements `slipway dev` and `slipway s3dev`.
package dev

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/agent/runs/supervisor"
	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/localfile"
	"github.com/slipway-ci/slipway/cmd/slipway/cluster/daemon"
	"github.com/slipway-ci/slipway/cmd/slipway/fleet/agentd"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/otlp"
	"github.com/slipway-ci/slipway/shared/spec"
)

// options are the flags of `slipway dev`.
type options struct {
	data      string
	listen    string
	noDocker  bool
	noEngines bool
	open      bool
	example   bool
	verbose   bool
	logLevel  string
	logForm   string
	publicURL string // where forges reach the API; empty: at listen
	pprof     string // address of the profiler; empty: none
	logLimit  string
	logSpool  string
	s3        string // endpoint of a store of the user's; empty is the embedded one
	bucket    string
	reclaim   string
	otlp      string // receiver of traces and logs; empty: none
	// idle is set for the fleet that a try leaves running.
	idle time.Duration
}

// Command returns `slipway dev`.
func Command(env *cli.Env) *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a complete fleet in one process",
		Long: `Run a coordinator, an agent, an S3 server and an image registry in one process, on
loopback. Client commands on this machine find the fleet without configuration. All
data is in one directory and survives a restart. If the fleet has no development
environment, it gets one named dev, which "slipway up" deploys to.

Ctrl-C cancels running steps with reason agent_shutdown; by default the next start
retries them. SIGTERM stops the fleet within 2 seconds and leaves steps running for the
next start to adopt. Either signal also removes the containers of hosted services, which
can take 5 seconds more; the next start brings them back with their volumes.

A separate "slipway gate" process serves the steps' sockets, so their connections
survive even kill -9 of the fleet. It exits when it has no steps and no fleet.`,
		Example: `  slipway dev
  slipway dev --example
  slipway dev --no-docker --listen 127.0.0.1:0 --data /tmp/fleet`,
		Args: cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			host, _, err := net.SplitHostPort(o.listen)
			if err != nil {
				return cli.Usagef("cannot listen on %q: it must look like 127.0.0.1:7070, or 127.0.0.1:0 for a free port", o.listen)
			}
			if ip := net.ParseIP(host); host != "localhost" && (ip == nil || !ip.IsLoopback()) {
				return cli.Usagef("cannot listen on %s: `slipway dev` listens only on loopback; use slipway coordinator to serve other hosts over TLS", o.listen)
			}
			for _, flag := range []string{o.logLimit, o.logSpool} {
				if _, err := logBytes(flag); err != nil {
					return err
				}
			}
			if o.s3 == "" && o.bucket != Bucket {
				return cli.Usagef("cannot use the bucket %q: --s3-bucket requires --s3-endpoint", o.bucket)
			}
			if !slices.Contains([]string{"pulled", "used", "all"}, o.reclaim) {
				return cli.Usagef("cannot reclaim %q: --reclaim is pulled, used or all", o.reclaim)
			}
			if err := (otlp.Receiver{Endpoint: o.otlp}).Check(); err != nil {
				return cli.Usagef("cannot use --otlp-endpoint: %v", err)
			}
			return run(cmd.Context(), env, o)
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.data, "data", "", "keep the fleet's data in `DIR` (default $XDG_STATE_HOME/slipway/dev)")
	f.StringVar(&o.listen, "listen", "127.0.0.1:7070", "serve the API on this loopback `HOST:PORT`; port 0 selects a free port")
	f.BoolVar(&o.noDocker, "no-docker", false, "run steps only as processes, even if Docker is available")
	f.BoolVar(&o.noEngines, "no-private-engines", false, "start no private Docker engines: build steps use the host's engine and its images")
	f.StringVar(&o.s3, "s3-endpoint", "", "use the S3 service at `URL` instead of the embedded one, with credentials and region from the standard AWS variables and files")
	f.StringVar(&o.bucket, "s3-bucket", Bucket, "use this existing `BUCKET` of --s3-endpoint")
	f.StringVar(&o.reclaim, "reclaim", "pulled", "`POLICY` for deleting Docker data when the disk fills up: pulled (images the fleet pulled), used (also images that steps used, dangling images and the build cache) or all (everything no container uses)")
	f.BoolVar(&o.open, "open", false, "open the fleet's URL in a browser when it is ready")
	f.BoolVar(&o.example, "example", false, "run a small example workflow when the fleet is ready")
	f.StringVar(&o.publicURL, "public-url", "", "`URL` at which forges deliver webhooks, such as a tunnel to --listen")
	f.StringVar(&o.otlp, "otlp-endpoint", "", "export traces and service logs to the OTLP/HTTP receiver at `URL`")
	f.StringVar(&o.pprof, "pprof", "", "serve /metrics and the Go profiler on `HOST:PORT`")
	f.StringVar(&o.logLimit, "log-limit", "1Gi", "maximum `SIZE` of a step's log; a longer log keeps its beginning (half of the limit) and its end")
	f.StringVar(&o.logSpool, "log-spool", "", "maximum `SIZE` on disk of logs awaiting upload to S3 (default 8Gi or a tenth of the disk; more if long logs need it)")
	f.StringVar(&o.logLevel, "log-level", "warn", daemon.LogLevelUsage)
	f.StringVar(&o.logForm, "log-format", "text", daemon.LogFormatUsage)
	f.BoolVarP(&o.verbose, "verbose", "v", false, "same as --log-level debug")
	f.DurationVar(&o.idle, idleFlag, 0, "exit after this `DURATION` without a command or an active run")
	f.Lookup(idleFlag).Hidden = true
	cmd.AddCommand(stopCommand(env))
	return cmd
}

// logBytes reads a size such as 512Mi; nothing is 0.
func logBytes(text string) (int64, error) {
	if text == "" {
		return 0, nil
	}
	n, err := spec.ParseSize(text)
	if err != nil || n < 1<<10 {
		return 0, cli.Usagef("%q is not a size for logs: it must look like 512Mi or 8Gi, and be at least 1Ki", text)
	}
	return n, nil
}

// run runs the fleet until a signal ends it.
func run(ctx context.Context, env *cli.Env, o options) error {
	startEnvironment()
	log, err := daemon.Logger(env, o.logLevel, o.logForm, o.verbose)
	if err != nil {
		return err
	}
	daemon.IgnoreSIGPIPE()
	data, err := openDevData(o.data)
	_, inUse := errors.AsType[inUseError](err)
	if inUse && o.idle == 0 && replaceTryFleet(ctx, o.data) {
		data, err = openDevData(o.data)
	}
	if err != nil {
		return err
	}
	defer data.close()
	fleet := &devFleet{cli: env, opt: o, data: data, log: log}
	err = fleet.prepare(ctx)
	if err != nil {
		return err
	}
	err = fleet.runWhileNeeded(ctx)
	if err == nil && ctx.Err() != nil && !cli.Terminated(ctx) {
		return &cli.ExitError{Code: cli.ExitInterrupted}
	}
	return err
}

// prepare reads the host's network settings, and finds its engine.
func (f *devFleet) prepare(ctx context.Context) error {
	err := agentd.UseNetworkVariables(f.data.dir)
	if err != nil || f.opt.noDocker { // without an engine, steps run as processes
		return err
	}
	return f.findEngine(ctx)
}

// findEngine selects the engine that `docker` uses, or says why it cannot. The fleet also waits for an engine that
// DOCKER_HOST or a context names, or that runs steps of an earlier fleet.
func (f *devFleet) findEngine(ctx context.Context) (err error) {
	problem := UseDockerContext(ctx)
	host := os.Getenv("DOCKER_HOST")
	if problem == nil {
		problem = diagnoseEngine(host)
	}
	if problem != nil {
		fmt.Fprintln(f.cli.Err, f.cli.Style(f.cli.Err).Paint("33", "warning:"), "steps cannot run in containers:", problem)
	}
	f.docker = problem == nil || strings.HasPrefix(host, "unix://")
	if !f.docker {
		f.docker, err = supervisor.Left(f.data.path("agent"), ci.ExecutorDocker, f.log)
	}
	return err
}

// announce tells the world that the fleet is ready, once.
func (f *devFleet) announce(ctx context.Context, a cli.Announcement) error {
	if err := f.ensureEnvironment(ctx, a); err != nil {
		f.log.Warn("cannot create a development environment; try `slipway env create "+Environment+" --tier development`", "error", err)
	}
	if f.opt.idle > 0 {
		cancelAbandonedTries(ctx, a)
		a.IdleSeconds = int(math.Ceil(f.opt.idle.Seconds()))
		a.Version, a.Modified, a.Settings = ownIdentity()
	}
	raw, err := json.Marshal(a)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(cli.AnnouncementPath()), 0o755); err != nil {
		return fmt.Errorf("cannot announce the fleet: %w", err)
	}
	if err := localfile.Write(cli.AnnouncementPath(), append(raw, '\n'), 0o644); err != nil {
		return err
	}
	if f.opt.idle > 0 { // it has no terminal
		return nil
	}
	// The link is a credential, so it stays out of the file, which others can read.
	if a.SignInURL, err = f.signInLink(ctx, a); err != nil {
		f.log.Warn("cannot create a sign-in link; try `slipway user link NAME --admin`", "error", err)
	}
	if f.cli.Output == "table" {
		f.block(a, f.serviceURLs(ctx, a))
	} else if err := json.NewEncoder(f.cli.Out).Encode(a); err != nil {
		return err
	}
	if page := cmp.Or(a.SignInURL, a.URL); f.opt.open && !cli.OpenBrowser(ctx, page) {
		f.log.Warn("cannot open a browser; set BROWSER, or open the address yourself")
	}
	if f.opt.example {
		return f.runExample(ctx, a)
	}
	return nil
}

// retract takes the announcement away, if it is still this fleet's.
func retract() error {
	raw, err := os.ReadFile(cli.AnnouncementPath())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var a cli.Announcement
	if err != nil || json.Unmarshal(raw, &a) != nil || a.PID != os.Getpid() {
		return err
	}
	return os.Remove(cli.AnnouncementPath())
}

// block prints where everything is and what to do next.
func (f *devFleet) block(a cli.Announcement, services string) {
	how := "in containers of Docker " + f.engine + " and as processes"
	up := "  slipway up              build it, deploy it and print its URL\n"
	if f.engine == "" {
		how, up = "as processes; with a Docker engine also in containers", ""
	}
	if services != "" {
		services = "  services  " + services + "\n"
	}
	st := f.cli.Style(f.cli.Out)
	fmt.Fprintf(f.cli.Out, `%s

  web UI    %s
  API       %s
  token     %s
  S3        %s, bucket %s
  registry  %s
  data      %s
  steps     %s
%s
next, in a project's directory:
  slipway try             run its tests, as a pull request would
%s  slipway init            write its workflow, service file and Dockerfile
  slipway status          see its builds and URLs
`, st.Bold("The fleet is ready."), cmp.Or(a.SignInURL, a.URL), a.URL, a.TokenFile, a.S3Endpoint, a.Bucket, a.Registry, a.DataDir, how,
		services, up)
}

// signInLink returns a one-time link that signs a browser in as the local user "admin".
func (f *devFleet) signInLink(ctx context.Context, a cli.Announcement) (string, error) {
	cl, err := f.client(a)
	if err != nil {
		return "", err
	}
	defer cl.Close()
	req := &pb.CreateSignInLinkRequest{User: cli.DevUser, ClusterAdmin: true, TtlSeconds: (24 * time.Hour).Seconds()}
	res, err := slipway.Service(cl, slipwayv1connect.NewUserServiceClient).CreateSignInLink(ctx, req)
	return res.GetUrl(), err
}

// exampleWorkflow is what --example runs.
const exampleWorkflow = `name: example
steps:
  - id: hello
    executor: process
    run: |
      echo "hello from $SLIPWAY_STEP of run $SLIPWAY_RUN_ID"
      echo "greeting=hello" >> "$SLIPWAY_REPORT_DIR/outputs"
    outputs: [greeting]
  - id: answer
    executor: process
    run: echo "the step before said $STEP_HELLO_GREETING"
`

// runExample submits the sample and follows it, on standard error where
// standard output belongs to the announcement.
func (f *devFleet) runExample(ctx context.Context, a cli.Announcement) error {
	cl, err := f.client(a)
	if err != nil {
		return err
	}
	res, err := cl.Runs().SubmitRun(ctx, &pb.SubmitRunRequest{WorkflowYaml: exampleWorkflow, File: "example.yaml"})
	if err != nil {
		return fmt.Errorf("cannot run the example: %w", err)
	}
	show := *f.cli
	if show.Output != "table" {
		show.Out, show.Output = show.Err, "table"
	}
	return runview.Follow(ctx, &show, cl, res.GetRun(), runview.Logs)
}
