package supervisor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/agent/runs/preparation"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/scratchgit"
	"github.com/slipway-ci/slipway/shared/base/failpoint"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// errNotAssigned means that the coordinator refused to let this agent run the attempt.
var errNotAssigned = errors.New("the attempt is not assigned to this agent")

// prepare moves the attempt from taken to started, or to ended if it cannot run. It creates the step's
// resources while the coordinator commits the accept. User code starts only after both have succeeded.
func (w *worker) prepare(ctx, wantCtx context.Context) (finished bool, err error) {
	next := w.entry
	if next.Token == "" {
		next.Token = id.Secret(32)
		next.S3.AccessKey, next.S3.SecretKey = id.New(), id.Secret(32)
	}
	var acceptErr error // a refusal takes precedence over provisionErr
	g, gctx := errgroup.WithContext(wantCtx)
	g.Go(func() error {
		acceptErr = w.accept(gctx)
		return acceptErr
	})
	var provisionErr error
	g.Go(func() error {
		recorded, record := preparation.New(gctx)
		provisionErr = w.provisionFit(recorded, &next)
		next.Preparation = record.Parts()
		return provisionErr
	})
	_ = g.Wait() // both errors are handled below
	if acceptErr == nil && provisionErr == nil {
		provisionErr = w.startServices(ctx, wantCtx)
	}
	if acceptErr == nil && provisionErr == nil {
		provisionErr = w.beginLease(wantCtx)
	}
	switch {
	case ctx.Err() != nil:
		return false, ctx.Err()
	case errors.Is(acceptErr, errNotAssigned):
		return false, w.endUnstarted(Outcome{State: ci.AttemptCanceled, Dropped: true}, next)
	case wantCtx.Err() != nil:
		return false, w.endUnstarted(w.unstartedOutcome(), next)
	case provisionErr != nil && !errors.Is(provisionErr, context.Canceled):
		o := rejectedOutcome(w.secrets.error(provisionErr))
		w.log.Say("cannot start: %s", o.Message)
		w.attributeToFullDisk(&o)
		return false, w.endUnstarted(o, next)
	case acceptErr != nil || provisionErr != nil:
		return false, errors.Join(acceptErr, provisionErr)
	}
	err = w.transition(StageStarted, func(e *Entry) {
		*e = next
		e.Stage = StageStarted
		e.StartedAt, e.StartedFor = time.Now(), w.sup.deps.Boottime()
	})
	if err != nil && w.journalTimedOut() {
		o := rejectedOutcome(fmt.Errorf("cannot start the step without recording it in the agent's journal: %w", err))
		w.attributeToFullDisk(&o)
		return false, w.endUnstarted(o, next)
	}
	return false, err
}

// accept asks the coordinator to commit that this agent runs the attempt. It returns errNotAssigned on a
// refusal. If the attempt was canceled in the meantime, it records that with setWant and returns nil.
func (w *worker) accept(ctx context.Context) error {
	var run bool
	err := w.sup.retryForever(ctx, "accept attempt "+string(w.id), func() error {
		failpoint.Hit("before accept")
		ok, want, err := w.sup.deps.Session.Accept(ctx, w.id, w.entry.Assignment.Fence)
		failpoint.Hit("after accept")
		switch {
		case isRefusal(err):
			w.logger.Info("the attempt's assignment was revoked", "error", err)
			return nil
		case err != nil:
			return err
		case want != ci.WantRun:
			w.setWant(want, ci.ReasonNone)
		}
		run = ok
		return nil
	})
	if err != nil {
		return err
	}
	if want, _ := w.currentWant(); !run && want == ci.WantRun {
		return errNotAssigned
	}
	if run {
		w.updateProgress(func(p *wire.Progress) { p.State = ci.AttemptPreparing })
	}
	return nil
}

// provision creates everything that the step needs, up to its unstarted container, and records it in e.
func (w *worker) provision(ctx context.Context, e *Entry) error {
	rt, err := w.runtime()
	if err == nil {
		err = w.admit(ctx)
	}
	if err != nil {
		return err
	}
	if w.maybePrepared {
		// A container from an earlier try has that try's keys and directories, which may now belong to
		// another attempt. The step has not run in it, so it can be recreated.
		if err := rt.Remove(ctx, runtime.Handle{Attempt: w.id, Services: len(e.Assignment.Step.Services) > 0}); err != nil {
			return withReason(ci.ReasonInfra, fmt.Errorf("cannot prepare the step again: %w", err))
		}
	}
	w.maybePrepared = true
	d, a := w.sup.deps, &e.Assignment
	logLine := func(line string) { w.log.Say("%s", line) }
	if err := w.dropSecrets(); err != nil { // an earlier try may have made the image's user their owner
		return err
	}
	creds, err := w.fetchCredentials(ctx, a)
	if err != nil {
		return err
	}
	w.secrets.set(w.maskerFor(a, creds))
	err = w.fetchAll(ctx, e, creds, logLine)
	if err != nil {
		return err
	}
	aliases, err := w.aliasWorkspace(ctx, e)
	if err != nil {
		return err
	}
	err = w.dateSources(ctx, e, logLine)
	if err != nil {
		return err
	}
	moveCachesIn(e) // after dateSources, which must not reach their files
	err = w.createDirs(a)
	if err != nil {
		return err
	}
	endpoints, err := w.openEndpoints(ctx, e)
	if err != nil {
		return err
	}
	if name := awsIdentityVar(&a.Step); a.Step.S3 && name != "" {
		w.log.Say("env: %s is set, so the step keeps its own AWS_* variables and gets no credentials for LOG_PATH", name)
	} else if reachesS3(&a.Step) && endpoints.S3.Endpoint == "" {
		w.log.Say("%s: the step gets no S3 endpoint, and no credentials for LOG_PATH", endpoints.NoS3)
	}
	secrets, err := w.deliverAll(a, creds)
	if err != nil {
		return err
	}
	env, refused := environment(envInput{
		Assignment: a, StepEnv: d.StepEnv, URL: apiURL(w.executor(), endpoints.Folder), Token: e.Token,
		ReportDir: w.reportDir(), Workspace: e.Workspace, S3: endpoints.S3, Docker: dockerURL(w.executor(), endpoints.Docker),
		SecretPaths: secrets.paths, SeenAt: seenAt(e),
	})
	if len(refused) > 0 {
		w.log.Say("env: %s cannot be set by a workflow; the values of the fleet are used", joinNames(refused))
	}
	if len(a.Step.Withheld) > 0 {
		w.log.Say("env: with skip_if_passed, variables such as SLIPWAY_SHA and SLIPWAY_BRANCH are set only if the step names them")
	}
	spec := specOf(e, w.dir(), w.reportDir(), endpoints, env)
	spec.Say, spec.Registries, spec.Registry = logLine, creds.Registries, w.registryAccess()
	spec.NewOwner = func(uid, gid int) {
		_ = scratchgit.SetOwner(e.Workspace.Dir, a.Step.Checkout.Path, uid, gid) // there may be no repository; git also repairs its index
	}
	secrets.apply(&spec)
	w.useTempDir(a, &spec)
	if err := w.completeSpec(e, creds, &spec); err != nil {
		return err
	}
	spec.Aliases = aliases
	err = w.useToolCaches(e, endpoints, &spec)
	if err != nil {
		return err
	}
	if a.Step.Build == nil && !a.Step.HasJobMachine() { // the runner of a job serves its shells, and a forge's runner has none
		spec.Env = append(spec.Env, w.shellConfig(e).Variable())
	}
	if spec.Services, err = servicesOf(&a.Step, creds, w.network(a)); err != nil {
		return err
	}
	w.useOwnImages(&spec)
	if err := w.attachEngine(ctx, e, endpoints, &spec); err != nil {
		return err
	}
	w.untagComposeImages(ctx, e, endpoints)
	if w.leased() {
		spec.Lease = w.leaseDir()
		if err := os.MkdirAll(spec.Lease, 0o755); err != nil {
			return fmt.Errorf("cannot create the directory of the step's lease: %w", err)
		}
	}
	release, err := w.attach(ctx, &a.Step, &spec)
	if err != nil {
		return err
	}
	defer release()
	failpoint.Hit("before prepare")
	e.Handle, err = rt.Prepare(ctx, spec)
	failpoint.Hit("after prepare")
	if err != nil {
		return withReason(ci.ReasonInfra, err)
	}
	w.updateProgress(func(p *wire.Progress) { p.ImageDigest = e.Handle.ImageDigest })
	err = w.finishCarrying(e, creds)
	if err != nil {
		return err
	}
	return w.reportImagesToToolCaches(ctx, e)
}

// dateSources keeps build tools from taking the outputs of other sources for current.
func (w *worker) dateSources(ctx context.Context, e *Entry, logLine func(string)) error {
	switch {
	case w.carrying != nil:
		return w.dateCarried(ctx, e, logLine)
	case slices.ContainsFunc(e.Caches, func(c CacheLease) bool { return c.Spec.OwnCopy() }):
		return withReason(ci.ReasonCheckout, w.sup.deps.Workspaces.Date(ctx, w.id))
	}
	return nil
}

// createDirs creates the step's directories outside its workspace.
func (w *worker) createDirs(a *wire.Assignment) error {
	err := newReportDir(w.reportDir(), w.secrets).create()
	if err != nil {
		return err
	}
	err = createMasksFile(w.reportDir())
	if err != nil {
		return err
	}
	err = w.linkTools()
	if err != nil {
		return err
	}
	return w.createTempDir(a)
}

// completeSpec adds the proxy, the working directory and the after script, and then the program of a build step, a forge's runner or an Actions job.
func (w *worker) completeSpec(e *Entry, creds *ci.Credentials, spec *runtime.Spec) error {
	if err := w.useProxy(&e.Assignment, spec); err != nil {
		return err
	}
	if err := enterWorkdir(e, spec); err != nil {
		return err
	}
	if err := w.addAfter(&e.Assignment.Step, spec); err != nil {
		return err
	}
	if err := w.runBuilder(e, creds, spec); err != nil {
		return err
	}
	if err := w.runForgeRunner(e, creds, spec); err != nil {
		return err
	}
	return w.runActionsJob(e, creds, spec)
}

// openEndpoints opens the step's endpoints with the credentials in e. A repeated call, even in a later agent
// process, yields the same endpoints.
func (w *worker) openEndpoints(ctx context.Context, e *Entry) (Opened, error) {
	d, step := w.sup.deps, &e.Assignment.Step
	if d.Doors == nil {
		return Opened{}, nil
	}
	want := Entrance{
		Executor: executorOf(step), Path: w.path, Token: e.Token, ReportDir: w.reportDir(),
		Docker: dockerMode(&e.Assignment) == ci.DockerHost, Job: w.jobSocket(e), Paths: w.dockerPaths(e),
		ToolHits: w.toolHitsDir(), ToolToken: toolToken(e), ToolContext: toolContext(e, w.network(&e.Assignment)),
	}
	want.Private = w.engines(&e.Assignment) != nil
	if reachesS3(step) {
		want.S3 = e.S3
	}
	if step.OnDisconnect == ci.DisconnectStop {
		want.Lease = w.leaseDir()
	}
	opened, err := d.Doors.Open(ctx, &e.Assignment, want)
	if err == nil && reachesS3(step) {
		e.S3 = opened.S3
	}
	return opened, err
}

// endUnstarted moves the attempt from taken to ended. next records the resources created so far.
func (w *worker) endUnstarted(o Outcome, next Entry) error {
	o.FinishedAt = time.Now()
	manifest, err := w.log.Manifest()
	if err != nil {
		w.logger.Warn("cannot flush a step's log", "error", err)
	}
	return w.transition(StageEnded, func(e *Entry) {
		*e = next
		e.Stage, e.Outcome, e.Manifest = StageEnded, &o, manifest
	})
}

// startWait is how long a start in progress may continue after the attempt is canceled. An unavailable engine
// could otherwise block it for hours.
const startWait = 5 * time.Second

// errStartAbandoned means that the worker stopped waiting for a start. The step may still start, so it must
// be stopped.
var errStartAbandoned = errors.New("the start was canceled")

// start starts the step. Runtime.Start has no effect on a step that is running or has exited, so start is
// also safe for an adopted step. A non-nil outcome means that the start failed and the attempt must end.
func (w *worker) start(ctx, wantCtx context.Context, rt runtime.Runtime) (*Outcome, error) {
	ran := w.maybeStarted
	if !ran {
		done, ok := w.beginStart()
		if !ok {
			return w.launch.rejected(), nil
		}
		defer done()
	}
	w.maybeStarted = true
	startCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(wantCtx, func() {
		if w.launch.rejected() != nil {
			cancel()
			return
		}
		time.AfterFunc(startWait, cancel)
	})()
	failpoint.Hit("before start")
	err := rt.Start(startCtx, w.entry.Handle)
	failpoint.Hit("after start")
	if !w.launch.commit() {
		return w.launch.rejected(), nil
	}
	switch {
	case err == nil:
		w.updateProgress(func(p *wire.Progress) {
			p.State, p.StartedAt, p.ImageDigest = ci.AttemptRunning, w.entry.StartedAt, w.entry.Handle.ImageDigest
		})
		return nil, nil
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case startCtx.Err() != nil:
		return nil, errStartAbandoned
	}
	err = w.secrets.error(err)
	w.log.Say("cannot start: %s", truncateText(err.Error(), maxMessage))
	if ran {
		// The step may have run before with an unknown result, so it is lost rather than rejected.
		return &Outcome{State: ci.AttemptLost, Reason: reasonOf(err), Message: err.Error()}, nil
	}
	o := rejectedOutcome(err)
	return &o, nil
}
