package supervisor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/agent/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/failpoint"
	"github.com/slipway-ci/slipway/shared/id"
)

// errNotOurs means that the coordinator does not want this agent to run it.
var errNotOurs = errors.New("the attempt is not this agent's")

// prepare leads from taken to started. Everything up to the container is made
// while the accept is being committed; user code starts only after both.
func (w *worker) prepare(ctx, wantCtx context.Context) (over bool, err error) {
	next := w.entry
	if next.Token == "" {
		next.Token = id.Secret(32)
		next.S3.AccessKey, next.S3.SecretKey = id.New(), id.Secret(32)
	}
	var accept error // of the coordinator; decides over what the preparation met
	g, gctx := errgroup.WithContext(wantCtx)
	g.Go(func() error {
		accept = w.accept(gctx)
		return accept
	})
	var build error
	g.Go(func() error {
		build = w.build(gctx, &next)
		return build
	})
	_ = g.Wait() // both errors are looked at below
	if accept == nil && build == nil {
		build = w.startServices(ctx, wantCtx)
	}
	if accept == nil && build == nil {
		build = w.beginLease(wantCtx)
	}
	switch {
	case ctx.Err() != nil:
		return false, ctx.Err()
	case errors.Is(accept, errNotOurs):
		return false, w.end(Outcome{State: ci.AttemptCanceled, Dropped: true}, next)
	case wantCtx.Err() != nil:
		return false, w.end(w.unstarted(), next)
	case build != nil && !errors.Is(build, context.Canceled):
		o := ofPrepare(w.secrets.error(build))
		w.log.Say("cannot start: %s", o.Message)
		w.blameDisk(&o)
		return false, w.end(o, next)
	case accept != nil || build != nil:
		return false, errors.Join(accept, build)
	}
	err = w.move(StageStarted, func(e *Entry) {
		*e = next
		e.Stage = StageStarted
		e.StartedAt, e.StartedFor = time.Now(), w.sup.deps.Boottime()
	})
	if err != nil && w.journalLost() {
		o := ofPrepare(fmt.Errorf("cannot start without a note in the agent's journal: %w", err))
		w.blameDisk(&o)
		return false, w.end(o, next)
	}
	return false, err
}

// accept returns nil once it is committed that this agent runs the attempt.
func (w *worker) accept(ctx context.Context) error {
	var run bool
	err := w.sup.forever(ctx, "accept attempt "+string(w.id), func() error {
		failpoint.Hit("before accept")
		ok, want, err := w.sup.deps.Session.Accept(ctx, w.id, w.entry.Assignment.Fence)
		failpoint.Hit("after accept")
		switch {
		case refused(err):
			w.rlog.Info("the attempt was taken back", "error", err)
			return nil
		case err != nil:
			return err
		case want != ci.WantRun:
			w.want(want, ci.ReasonNone)
		}
		run = ok
		return nil
	})
	if err != nil {
		return err
	}
	if want, _ := w.unwanted(); !run && want == ci.WantRun {
		return errNotOurs
	}
	if run {
		w.tell(func(p *Progress) { p.State = ci.AttemptPreparing })
	}
	return nil
}

// build makes everything that user code will need, and notes it in e.
func (w *worker) build(ctx context.Context, e *Entry) error {
	rt, err := w.runtime()
	if err == nil {
		err = w.admit(ctx)
	}
	if err != nil {
		return err
	}
	if w.tried {
		// What an earlier try made has the keys and folders of that one, which may be
		// another attempt's by now. No user code has run in it.
		if err := rt.Remove(ctx, runtime.Handle{Attempt: w.id, Services: len(e.Assignment.Step.Services) > 0}); err != nil {
			return because(ci.ReasonInfra, fmt.Errorf("cannot prepare the step again: %w", err))
		}
	}
	w.tried = true
	d, a := w.sup.deps, &e.Assignment
	say := func(line string) { w.log.Say("%s", line) }
	if err := w.dropSecrets(); err != nil { // an earlier try may have given them to the image's user
		return err
	}
	creds, err := w.fetchCredentials(ctx, a)
	if err != nil {
		return err
	}
	w.secrets.set(w.maskerFor(a, creds))
	e.Workspace, err = w.checkout(ctx, e, creds.Git, say)
	if err != nil {
		return because(ci.ReasonCheckout, fmt.Errorf("cannot check out: %w", err))
	}
	if err := w.prepareFiles(ctx, e, say); err != nil {
		return err
	}
	if len(a.Step.Caches) > 0 {
		// An exclusive volume that a failed try of this process still holds
		// would be waited for without end.
		d.Caches.Release(w.id, false)
		if e.Caches, err = d.Caches.Acquire(ctx, a, e.Workspace.Dir, say); err != nil {
			return because(ci.ReasonCache, err)
		}
	}
	if slices.ContainsFunc(e.Caches, func(c CacheLease) bool { return c.Spec.Mode == "exclusive" }) {
		if err := d.Workspaces.Date(ctx, w.id); err != nil {
			return because(ci.ReasonCheckout, err)
		}
	}
	if err := newReportDir(w.reportDir(), w.secrets).make(); err != nil {
		return err
	}
	if err := w.linkTools(); err != nil {
		return err
	}
	doors, err := w.open(ctx, e)
	if err != nil {
		return err
	}
	if name := ownAWS(&a.Step); a.Step.S3 && name != "" {
		w.log.Say("env: %s is set, so that all AWS_* are the step's own: it gets no credentials for LOG_PATH", name)
	} else if reachesS3(&a.Step) && doors.S3.Endpoint == "" {
		w.log.Say("%s: the step gets no S3 endpoint, and no credentials for LOG_PATH", doors.NoS3)
	}
	secrets, err := w.deliverAll(a, creds)
	if err != nil {
		return err
	}
	env, refused := environment(envInput{
		Assignment: a, StepEnv: d.StepEnv, URL: apiURL(w.executor(), doors.Folder), Token: e.Token,
		ReportDir: w.reportDir(), Workspace: e.Workspace, S3: doors.S3, Docker: dockerURL(w.executor(), doors.Docker),
		SecretPaths: secrets.paths,
	})
	if len(refused) > 0 {
		w.log.Say("env: %s cannot be set by a workflow; the values of the fleet are used", names(refused))
	}
	if len(a.Step.Withheld) > 0 {
		w.log.Say("env: with skip_if_passed, variables such as SLIPWAY_SHA and SLIPWAY_BRANCH are set only if the step names them")
	}
	spec := specOf(e, w.dir(), w.reportDir(), doors, env)
	spec.Say, spec.Registries, spec.Registry = say, creds.Registries, w.registryAccess()
	secrets.apply(&spec)
	if err := enterWorkdir(e, &spec); err != nil {
		return err
	}
	if err := w.runBuilder(e, creds, &spec); err != nil {
		return err
	}
	if err := w.runActionsJob(e, creds, &spec); err != nil {
		return err
	}
	if spec.Services, err = servicesOf(&a.Step, creds); err != nil {
		return err
	}
	if err := w.attachEngine(ctx, e, doors, &spec); err != nil {
		return err
	}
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
		return because(ci.ReasonInfra, err)
	}
	w.tell(func(p *Progress) { p.ImageDigest = e.Handle.ImageDigest })
	return nil
}

// open opens the doors of the step. Opening them again, also in a later
// process, opens the same ones.
func (w *worker) open(ctx context.Context, e *Entry) (Opened, error) {
	d, step := w.sup.deps, &e.Assignment.Step
	if d.Doors == nil {
		return Opened{}, nil
	}
	want := Entrance{
		Executor: executorOf(step), Path: w.path, Token: e.Token, ReportDir: w.reportDir(),
		Docker: dockerMode(&e.Assignment) == ci.DockerHost, Job: w.jobSocket(e),
	}
	if w.engines(&e.Assignment) != nil {
		want.Private = &PrivateSocket{Caches: e.Caches, Paths: w.actionsPaths(e)}
	}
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

// end leads to ended from before user code ran.
func (w *worker) end(o Outcome, next Entry) error {
	o.FinishedAt = time.Now()
	manifest, err := w.log.Manifest()
	if err != nil {
		w.rlog.Warn("cannot write out a log", "error", err)
	}
	return w.move(StageEnded, func(e *Entry) {
		*e = next
		e.Stage, e.Outcome, e.Manifest = StageEnded, &o, manifest
	})
}

// startWait is what a start gets that is under way when the attempt is not wanted any
// more. An engine that is away may take hours.
const startWait = 5 * time.Second

// errCutShort means that a start was given up: it may still happen, unless it is stopped.
var errCutShort = errors.New("the start was given up")

// start lets user code run. An outcome is final: nothing runs.
func (w *worker) start(ctx, wantCtx context.Context, rt runtime.Runtime) (*Outcome, error) {
	ran := w.mayRun
	if !ran {
		done, ok := w.beginStart(rt)
		if !ok {
			return w.launch.rejected(), nil
		}
		defer done()
	}
	w.mayRun = true
	within, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(wantCtx, func() {
		if w.launch.rejected() != nil {
			cancel()
			return
		}
		time.AfterFunc(startWait, cancel)
	})()
	failpoint.Hit("before start")
	err := rt.Start(within, w.entry.Handle)
	failpoint.Hit("after start")
	if !w.launch.commit() {
		return w.launch.rejected(), nil
	}
	switch {
	case err == nil:
		w.tell(func(p *Progress) {
			p.State, p.StartedAt, p.ImageDigest = ci.AttemptRunning, w.entry.StartedAt, w.entry.Handle.ImageDigest
		})
		return nil, nil
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case within.Err() != nil:
		return nil, errCutShort
	}
	err = w.secrets.error(err)
	w.log.Say("cannot start: %s", words(err.Error(), maxMessage))
	if ran {
		// It may have run before; what became of it nobody knows.
		return &Outcome{State: ci.AttemptLost, Reason: reasonOf(err), Message: err.Error()}, nil
	}
	o := ofPrepare(err)
	return &o, nil
}
