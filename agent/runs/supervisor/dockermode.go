package supervisor

import (
	"context"
	"errors"

	"github.com/slipway-ci/slipway/agent/builds/composeimages"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// Engines are the private Docker engines of a host. All methods are idempotent by attempt.
type Engines interface {
	// Available reports whether new attempts can get an engine.
	Available() bool
	// Attach starts the attempt's engine if necessary, and makes the step's directories visible to it. It
	// returns the control group for the step's own container.
	Attach(ctx context.Context, e *Entry, use EngineUse) (cgroupParent string, err error)
	// Detach removes the attempt's resources from its engine, after the step's own container is gone.
	Detach(ctx context.Context, a *wire.Assignment) error
	// Lost reports whether the engine has stopped since Attach.
	Lost(ctx context.Context, a *wire.Assignment) bool
	// Written returns the bytes that the attempt has added to the engine's data.
	Written(ctx context.Context, a *wire.Assignment) (int64, error)
	// Pressure returns the limits that the attempt has reached in its engine since Attach.
	Pressure(ctx context.Context, a *wire.Assignment) (EnginePressure, error)
	// FetchLayers pulls a build's layer caches into the attempt's running engine. It starts no pull after checkout has ended.
	FetchLayers(ctx, checkout context.Context, a *wire.Assignment, login ci.RegistryLogin, say func(string)) error
	// StepFinished counts an outcome, to detect that the engines cannot run containers.
	StepFinished(passed bool)
}

// EnginePressure names the limits that an attempt has reached in its private engine.
type EnginePressure struct {
	Memory bool // the kernel killed a process
	Pids   bool
	// Warnings has a line for each image that the engine has used although it may be out of date.
	Warnings string
}

// EngineUse holds the arguments of Engines.Attach that are not in the journal entry.
type EngineUse struct {
	Executor  string
	ReportDir string
	TempDir   string // empty if the step shares none with its containers
	Sockets   string // the directory with the step's Docker socket
	NoDevices bool   // the step cannot create device nodes
	Say       func(string)
	// JoinNetwork, if set, receives the ID of a container through which the step can share the engine's network.
	JoinNetwork func(container string)
}

// chooseEngine decides the engine of a build step or a GitHub Actions job once, when its attempt arrives.
// The choice is journaled with the assignment, so it holds if the agent gains or loses private engines.
// An attempt without host access always chooses a private engine, and is retried if there is none.
func (d *Deps) chooseEngine(a *wire.Assignment) {
	fallback := a.Step.EngineFallback()
	if fallback == "" {
		return
	}
	capabilities := []ci.Capability{fallback}
	if d.Engines != nil && d.Engines.Available() {
		capabilities = append(capabilities, ci.CapPrivateEngine)
	}
	onHost := ci.FallsBackToHost(fallback, capabilities, a.Restricted)
	a.Step.PrivateEngine = !onHost
	if onHost && a.Step.Actions != nil {
		a.Step.Docker = ci.DockerHost
	}
}

// confineTry sends a try's step through the Docker proxy if it would otherwise reach the host's engine directly:
// with docker: raw, or as a process, whose Docker client finds the engine's own socket.
func (d *Deps) confineTry(a *wire.Assignment) {
	step := &a.Step
	isPlainProcess := executorOf(step) == ci.ExecutorProcess && dockerMode(a) != ci.DockerPrivate
	if a.Try && d.Containers != nil && (step.Docker == ci.DockerRaw || isPlainProcess) {
		step.Docker = ci.DockerHost
	}
}

// dockerMode returns which Docker engine an attempt reaches, after chooseEngine.
func dockerMode(a *wire.Assignment) ci.DockerMode {
	switch {
	case a.Step.Build == nil:
		return a.Step.Docker
	case a.Step.PrivateEngine:
		return ci.DockerPrivate
	default:
		return ci.DockerHost
	}
}

// UsesHostEngine reports whether the attempt's Docker socket leads to the host's engine.
func UsesHostEngine(a *wire.Assignment) bool { return dockerMode(a) == ci.DockerHost }

// engines returns the host's engines if the attempt uses one of them, and nil otherwise.
func (w *worker) engines(a *wire.Assignment) Engines {
	if dockerMode(a) != ci.DockerPrivate {
		return nil
	}
	return w.sup.deps.Engines
}

// containers returns the attempt's runtime if it runs in a container, and nil otherwise.
func (w *worker) containers(a *wire.Assignment) runtime.Containers {
	if executorOf(&a.Step) != ci.ExecutorDocker {
		return nil
	}
	return w.sup.deps.Containers
}

// checkEngines rejects an attempt that needs a private engine which the agent cannot start.
func (w *worker) checkEngines(a *wire.Assignment) error {
	engines := w.sup.deps.Engines
	isAvailable := engines != nil && engines.Available()
	if dockerMode(a) == ci.DockerPrivate && !isAvailable {
		return withReason(ci.ReasonInfra, errors.New("this agent has no private engines; run `slipway doctor` on its host"))
	}
	return nil
}

// attachEngine connects a step to its private engine, if it uses one.
func (w *worker) attachEngine(ctx context.Context, e *Entry, endpoints Opened, spec *runtime.Spec) (err error) {
	if dockerMode(&e.Assignment) != ci.DockerPrivate {
		return nil
	}
	engines := w.sup.deps.Engines
	spec.NoDevices = w.executor() == ci.ExecutorDocker // a process keeps the agent's privileges
	use := EngineUse{Executor: w.executor(), ReportDir: w.reportDir(), Sockets: endpoints.Folder, NoDevices: spec.NoDevices, Say: spec.Say}
	use.TempDir = w.tempDir(&e.Assignment)
	if e.Assignment.Step.RunsJobItself() {
		use.JoinNetwork = func(container string) { spec.NetworkOf = container }
	}
	spec.DockerSocket = false // the step creates nothing on the host's engine
	if spec.CgroupParent, err = engines.Attach(ctx, e, use); err != nil {
		return withReason(ci.ReasonInfra, err)
	}
	return nil
}

// untagComposeImages keeps a step from running the images that Compose built for it in an earlier run.
// A private engine has none.
func (w *worker) untagComposeImages(ctx context.Context, e *Entry, endpoints Opened) {
	step := &e.Assignment.Step
	if endpoints.Docker == "" || step.Build != nil || !UsesHostEngine(&e.Assignment) {
		return
	}
	err := composeimages.Untag(ctx, endpoints.Docker, composeimages.Project(step.ID, e.Workspace.Dir))
	if err != nil {
		w.log.Say("warning: without --build, Docker Compose may use the images of an earlier run: %v", err)
	}
}
