package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/network"

	"github.com/slipway-ci/slipway/agent/network/containerca"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
)

const (
	// scriptTarget is where a step finds its script.
	scriptTarget = "/.slipway/script"
	gatewayName  = "host.docker.internal"
	// sharedMemory is the size of /dev/shm in bytes. Browsers and databases crash with the engine's
	// default of 64 MiB. The used part counts as the step's memory.
	sharedMemory = 1 << 30
)

// Prepare creates the step's container without starting it. It gets the image and protects it from
// disk clean-up, makes the step's directories writable for the image's user, and creates the
// script, services, network, record directory and cgroup that the container needs. Files added to
// Spec.Writable afterward keep their owner and mode.
//
// If the container's name is taken, an earlier Prepare of the attempt has created it. Prepare then
// adopts that container, or replaces it if it is outdated.
func (r *Runtime) Prepare(ctx context.Context, s runtime.Spec) (runtime.Handle, error) {
	if _, err := containerRef(runtime.Handle{Attempt: s.Attempt}); err != nil {
		return runtime.Handle{}, err
	}
	var h runtime.Handle
	err := r.withImage(ctx, s, func(img localImage, replace bool) (err error) {
		if replace {
			err = r.removeUnstarted(ctx, s.Attempt)
		}
		if err == nil {
			h, err = r.prepareWith(ctx, s, img)
		}
		return err
	})
	return h, err
}

// removeUnstarted removes the container that a failed Prepare has left.
func (r *Runtime) removeUnstarted(ctx context.Context, attempt ci.AttemptID) error {
	ctx, cancel := r.withRequestTimeout(ctx)
	defer cancel()
	c, err := r.api().ContainerInspect(ctx, containerName(attempt))
	if err == nil && c.State.Status == container.StateCreated && r.ownsLabels(c.Config.Labels) {
		err = r.api().ContainerRemove(ctx, c.ID, container.RemoveOptions{Force: true, RemoveVolumes: true})
	}
	if err != nil && !errdefs.IsNotFound(err) {
		return infra(err, "remove the container of an earlier try of attempt %s", attempt)
	}
	return nil
}

func (r *Runtime) prepareWith(ctx context.Context, s runtime.Spec, img localImage) (runtime.Handle, error) {
	img.user = cmp.Or(s.User, img.user)
	user, err := r.account(ctx, s, img)
	if err != nil {
		return runtime.Handle{}, err
	}
	img.user, s.Mounts = user.owner, user.mounts(s.Mounts)
	s.Replaced = replaceable(user.mounts(s.Replaced), s.Mounts)
	s.Mounts = append(s.Mounts, s.Replaced...)
	owners, err := r.giveDirs(ctx, s, img.user)
	if err != nil {
		return runtime.Handle{}, infra(err, "give the step's directories to the image's user %s", img.user)
	}
	s.Mounts = withAliases(s.Mounts, s.Aliases)
	if err := checkWorkDir(s); err != nil {
		return runtime.Handle{}, err
	}
	if err := r.shareDirs(ctx, s.Shared, img); err != nil {
		return runtime.Handle{}, infra(err, "open the step's caches for the image's user %s", img.user)
	}
	if s.Script != "" {
		if err := writeScript(s); err != nil {
			return runtime.Handle{}, infra(err, "write the script of step %s", s.Step)
		}
	}
	serviceDigests, err := r.prepareServices(ctx, s)
	if err != nil {
		return runtime.Handle{}, err
	}
	copying := ctx // a large home directory takes longer than other requests
	ctx, cancel := r.withRequestTimeout(ctx)
	defer cancel()
	gateway, err := r.Gateway(ctx)
	if err != nil {
		return runtime.Handle{}, infra(err, "prepare step %s", s.Step)
	}
	r.guardMetadata(ctx)
	if err := createRecordDir(s); err != nil {
		return runtime.Handle{}, infra(err, "create the directory for the exit record of step %s", s.Step)
	}
	if err := r.createBudget(ctx, s); err != nil {
		return runtime.Handle{}, infra(err, "prepare step %s", s.Step)
	}
	r.stateOf(s.Attempt).account.Store(&user)
	r.stateOf(s.Attempt).spec.Store(&s)
	created, cfg, err := r.createStepContainer(ctx, s, img, user, gateway)
	for errdefs.IsConflict(err) {
		if h, err := r.adopt(ctx, s, cfg.Env, err); !errors.Is(err, errOutdated) {
			if err == nil && len(s.Replaced)+len(user.parents) > 0 && !r.hasStarted(ctx, h.ID) {
				r.createCacheParents(ctx, s, h.ID, user)
				err = r.fillReplaced(copying, s, img, h.ID, owners)
			}
			if err == nil {
				err = containerca.Install(ctx, r.api(), networkOf(s), h.ID)
			}
			h.ServiceDigests = serviceDigests
			return h, err
		}
		created, cfg, err = r.createStepContainer(ctx, s, img, user, gateway)
	}
	if err != nil {
		return runtime.Handle{}, infra(err, "create the container of step %s", s.Step)
	}
	if err := r.fillReplaced(copying, s, img, created.ID, owners); err != nil {
		return runtime.Handle{}, err
	}
	r.createCacheParents(ctx, s, created.ID, user)
	r.stateOf(s.Attempt).logSource.Store(int32(logSourceOf(cfg.Entrypoint)))
	r.stateOf(s.Attempt).fresh.Store(true)
	r.stateOf(s.Attempt).foreign.Store(cfg.Labels[labelForeign] != "")
	for _, w := range created.Warnings {
		r.cfg.Log.Debug("warning from the Docker engine", "attempt", s.Attempt, "warning", w)
	}
	h := runtime.Handle{
		Attempt: s.Attempt, Runtime: Name, ID: created.ID, ImageDigest: img.digest, Image: img.id, Record: recordDir(s),
		Sandbox: cfg.Labels[LabelSandbox], DockerSocket: s.DockerSocket, Services: len(s.Services) > 0,
		ServiceDigests: serviceDigests,
	}
	if len(cfg.Entrypoint) == 0 || cfg.Entrypoint[0] != initTarget {
		h.Record = ""
		r.warnNoInit(s, r.noInitReasonFor(cfg.Entrypoint))
	}
	return h, nil
}

// withRequestTimeout bounds engine requests before a step starts, so that a hung engine does not
// hold up a step that could run elsewhere.
func (r *Runtime) withRequestTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, r.requestTimeout, ci.Errorf(ci.Unavailable, "the Docker engine has not answered for %s", r.requestTimeout))
}

// createStepContainer creates a step's container, in an idle sandbox if possible. It retries
// without the init or the sandbox if the engine cannot find them. It also returns the configuration
// on a name conflict, for adopt.
func (r *Runtime) createStepContainer(ctx context.Context, s runtime.Spec, img localImage, user account, gateway string) (container.CreateResponse, *container.Config, error) {
	ulimits := r.Ulimits(ctx)
	defer r.markBusy()()
	m, sandbox := r.stateOf(s.Attempt), ""
	if s.Network != ci.NetworkNone && !s.HostNetwork && !mayInspectSelf(s) && !s.OwnNetwork && len(s.Services)+len(s.ExtraHosts) == 0 && s.Join == nil {
		sandbox = r.claimSandbox(m, s.Tenant)
	}
	if receivesFiles(s, user) {
		var err error
		s.Mounts, err = r.resolveTargets(ctx, img, s.Mounts)
		if err != nil {
			return container.CreateResponse{}, nil, fmt.Errorf("cannot follow the links of image %s: %w", s.Image, err)
		}
	}
	for {
		cfg, host := r.containerConfig(s, img, gateway, sandbox)
		host.Ulimits = ulimits
		cfg.Env = containerca.Environ(networkOf(s), cfg.Env)
		if err := checkWithoutInit(cfg, r.noInitReasonFor(cfg.Entrypoint)); err != nil {
			return container.CreateResponse{}, nil, err
		}
		if err := errors.Join(secretEnv(s.EnvFile, cfg), r.mountEtcFiles(s, sandbox, host), createReadOnlyMountPoints(host.Mounts)); err != nil {
			return container.CreateResponse{}, nil, err
		}
		created, err := r.create(ctx, s.Attempt, cfg, host)
		switch {
		case r.isInitInvisible(err):
			r.disableInit("the engine does not see " + r.cfg.Init)
		case sandbox != "" && errdefs.IsNotFound(err): // the sandbox was removed
			r.unclaimSandbox(m, false)
			sandbox = ""
		case err != nil:
			return created, cfg, err
		default:
			return created, cfg, containerca.Install(ctx, r.api(), networkOf(s), created.ID)
		}
	}
}

// createReplacement creates a prepared container again, with the files that Prepare had copied into it.
// After a restart of the agent, the step's spec is unknown, and only the CA is copied.
func (r *Runtime) createReplacement(ctx context.Context, attempt ci.AttemptID, cfg *container.Config, host *container.HostConfig) error {
	created, err := r.create(ctx, attempt, cfg, host)
	if err != nil {
		return err
	}
	network := hostnet.Current()
	state := r.stateOf(attempt)
	spec := state.spec.Load()
	if spec != nil {
		network = networkOf(*spec)
		r.createCacheParents(ctx, *spec, created.ID, *state.account.Load())
	}
	return containerca.Install(ctx, r.api(), network, created.ID)
}

// networkOf returns the network whose CA a step's container gets. A builder gets its roots with its job.
func networkOf(s runtime.Spec) hostnet.Network {
	if s.Builder {
		return hostnet.Network{}
	}
	return hostnet.Current()
}

// create sends the create request. The engine completes a request even if its client disconnects,
// so the request outlives ctx and Remove waits for it. Otherwise the container could appear after
// Remove.
func (r *Runtime) create(ctx context.Context, id ci.AttemptID, cfg *container.Config, host *container.HostConfig) (container.CreateResponse, error) {
	type result struct {
		created container.CreateResponse
		err     error
	}
	m, done := r.stateOf(id), make(chan result, 1)
	if err := m.lockCreate(ctx); err != nil {
		return container.CreateResponse{}, err
	}
	ok := r.tasks.Go("create the container of attempt "+string(id), func(ctx context.Context) {
		defer func() { <-m.creating }()
		created, err := r.api().ContainerCreate(ctx, cfg, host, nil, nil, containerName(id))
		done <- result{created, err}
	})
	if !ok {
		<-m.creating
		return container.CreateResponse{}, ci.Errorf(ci.Unavailable, "the agent is stopping")
	}
	select {
	case a := <-done:
		return a.created, a.err
	case <-ctx.Done():
		return container.CreateResponse{}, context.Cause(ctx)
	}
}

// lockCreate waits for a create request in flight and blocks further ones. The caller unlocks by
// receiving from m.creating.
func (m *attemptState) lockCreate(ctx context.Context) error {
	select {
	case m.creating <- struct{}{}:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("cannot wait until the container is created: %w", ctx.Err())
	}
}

// errOutdated makes Prepare try the creation again. A container that a killed agent requested can
// appear after the next agent's clean-up, with the old credentials in its environment.
var errOutdated = errors.New("the container was created by an earlier preparation")

// adopt returns a handle for the container that an earlier Prepare of the attempt created. It fails
// with conflict unless the labels match this cluster, agent and attempt.
//
// A container that has started is always adopted, so that user code never runs twice. An unstarted
// one is removed if it lacks a variable of env or does not use the network of Spec.NetworkOf. adopt
// then returns errOutdated, as it does while the engine is still creating the container.
func (r *Runtime) adopt(ctx context.Context, s runtime.Spec, env []string, conflict error) (runtime.Handle, error) {
	id := s.Attempt
	c, err := r.api().ContainerInspect(ctx, containerName(id))
	if errdefs.IsNotFound(err) { // the name is reserved, but the container does not exist yet
		retry.Pause(ctx, 100*time.Millisecond)
		return runtime.Handle{}, errOutdated
	}
	if err != nil {
		return runtime.Handle{}, infra(err, "inspect the container of attempt %s", id)
	}
	if c.Config == nil || !r.ownsLabels(c.Config.Labels) || c.Config.Labels[LabelAttempt] != string(id) {
		return runtime.Handle{}, infra(conflict, "use a container that this agent does not own")
	}
	stale := func(kv string) bool { return !slices.Contains(c.Config.Env, kv) }
	otherNetwork := s.NetworkOf != "" && c.HostConfig.NetworkMode.ConnectedContainer() != s.NetworkOf
	outdated := otherNetwork || slices.ContainsFunc(env, stale)
	if c.State != nil && c.State.Status == container.StateCreated && outdated {
		if err := r.api().ContainerRemove(ctx, c.ID, container.RemoveOptions{Force: true, RemoveVolumes: true}); err != nil && !errdefs.IsNotFound(err) {
			return runtime.Handle{}, infra(err, "remove the container of an earlier try of attempt %s", id)
		}
		return runtime.Handle{}, errOutdated
	}
	h := newHandle(c.ID, c.Image, c.Config.Labels, c.Mounts)
	h.DockerSocket, h.Services = s.DockerSocket, len(s.Services) > 0
	if m := r.stateOf(id); h.Sandbox != r.claimedSandbox(m) {
		r.unclaimSandbox(m, true) // the adopted container does not use the sandbox just claimed
	}
	if h.Record == "" {
		r.warnNoInit(s, r.noInitReasonFor(c.Config.Entrypoint))
	}
	return h, nil
}

func (r *Runtime) ownsLabels(labels map[string]string) bool {
	return labels[LabelCluster] == r.cfg.Cluster && labels[LabelAgent] == string(r.cfg.Agent)
}

func newHandle(id, image string, labels map[string]string, mounts []container.MountPoint) runtime.Handle {
	h := runtime.Handle{
		Attempt: ci.AttemptID(labels[LabelAttempt]), Runtime: Name, ID: id, ImageDigest: labels[labelDigest], Image: image, Sandbox: labels[LabelSandbox],
	}
	if m := findMount(mounts, recordTarget); m != nil {
		h.Record = m.Source
	}
	return h
}

// containerConfig translates a spec into the engine's configuration.
func (r *Runtime) containerConfig(s runtime.Spec, img localImage, gateway, sandbox string) (*container.Config, *container.HostConfig) {
	cfg := &container.Config{
		// Use the ID, because a tag can move at any time.
		Image: img.id, Env: s.Env, WorkingDir: s.WorkDir, StopSignal: s.StopSignal, User: s.User,
		Labels: map[string]string{
			LabelCluster: r.cfg.Cluster, LabelAgent: string(r.cfg.Agent), LabelTenant: string(s.Tenant),
			LabelRun: string(s.Run), LabelStep: s.Step, LabelAttempt: string(s.Attempt),
			labelImage: s.Image, labelDigest: img.digest,
		},
	}
	host := &container.HostConfig{
		LogConfig: container.LogConfig{
			Type: "json-file", Config: map[string]string{"max-size": r.cfg.LogFile, "max-file": "5"},
		},
		Resources: container.Resources{
			NanoCPUs: s.Resources.MilliCPU * 1e6,
			// Equal limits disable swap.
			Memory: s.Resources.Memory, MemorySwap: s.Resources.Memory,
		},
		ShmSize: sharedMemory, SecurityOpt: r.selinuxOptions(),
	}
	switch {
	case s.Network == ci.NetworkNone:
		host.NetworkMode = network.NetworkNone
		// The engine then sets up nothing in the empty network namespace, which is half of a start.
		// That includes /etc/hosts, which a user's program may need for localhost.
		cfg.NetworkDisabled = s.Builder
	case s.HostNetwork:
		host.NetworkMode = network.NetworkHost
	case s.NetworkOf != "":
		host.NetworkMode = container.NetworkMode("container:" + s.NetworkOf)
	case s.Join != nil:
		// The source address identifies the service to the proxy, so it must not be forged.
		host.NetworkMode, host.ExtraHosts, host.CapDrop = container.NetworkMode(s.Join.Name), s.Join.ExtraHosts, []string{"NET_RAW"}
	case sandbox != "":
		// The engine rejects ExtraHosts in this mode; the sandbox's apply.
		host.NetworkMode = container.NetworkMode("container:" + sandbox)
		cfg.Labels[LabelSandbox] = sandbox
	default:
		r.attachToBridge(host, gateway)
		host.ExtraHosts = append(host.ExtraHosts, s.ExtraHosts...)
		if hasAttemptNetwork(s) {
			host.NetworkMode = container.NetworkMode(attemptNetwork(s.Attempt))
		}
	}
	if s.NoDevices {
		host.CapDrop = append(host.CapDrop, "MKNOD")
	}
	host.CgroupParent = s.CgroupParent
	if s.DockerSocket {
		host.CgroupParent = r.CgroupParent(s.Attempt)
	}
	// A step that shares its memory limit with its containers must not be killed in their place.
	if host.CgroupParent == "" {
		host.OomScoreAdj = stepinit.OOMScore
	}
	r.markForeign(cfg.Labels, img)
	if s.Resources.Pids > 0 {
		host.PidsLimit = &s.Resources.Pids
	}
	for _, m := range s.Mounts {
		host.Mounts = append(host.Mounts, mount.Mount{Type: mount.TypeBind, Source: m.Source, Target: m.Target, ReadOnly: m.ReadOnly})
	}
	argv := img.argv
	switch {
	case s.Script != "":
		shell := s.Shell
		if len(shell) == 0 {
			shell = []string{"/bin/sh", "-e"}
		}
		argv = append(slices.Clone(shell), scriptTarget)
		host.Mounts = append(host.Mounts, mount.Mount{Type: mount.TypeBind, Source: scriptPath(s), Target: scriptTarget, ReadOnly: true})
	case len(s.Command) > 0:
		argv = s.Command
	}
	if len(argv) > 0 { // otherwise the engine reports that the image has no command
		r.setCommand(s, argv, cfg, host)
	}
	return cfg, host
}

// selinuxOptions disables SELinux labeling for a container, so that it can read its mounts. The
// files are not relabeled, because the agent and its processes use them too.
func (r *Runtime) selinuxOptions() []string {
	if !r.selinux.Load() {
		return nil
	}
	return []string{"label=disable"}
}

func scriptPath(s runtime.Spec) string { return filepath.Join(s.Dir, "runtime", "script") }

func writeScript(s runtime.Spec) error {
	path := scriptPath(s)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(path, []byte(s.Script), 0o755); err != nil {
		return err
	}
	// The image's user need not be the agent's; umask must not matter.
	return os.Chmod(path, 0o755)
}

// List returns a handle for each attempt of this cluster and agent that still has a container or
// another Docker object. It rebuilds the handles from the engine's data, so it works after a
// restart.
func (r *Runtime) List(ctx context.Context) (map[ci.AttemptID]runtime.Handle, error) {
	if err := r.detectSwarm(ctx); err != nil {
		return nil, err
	}
	all, err := r.listChildren(ctx, LabelAttempt)
	if err != nil {
		return nil, err
	}
	orphaned, err := r.findOrphans(ctx)
	if err != nil {
		return nil, err
	}
	out := map[ci.AttemptID]runtime.Handle{}
	child := func(labels map[string]string) {
		h := out[ci.AttemptID(labels[LabelAttempt])]
		h.Attempt, h.Runtime, h.DockerSocket = ci.AttemptID(labels[LabelAttempt]), Name, true
		out[h.Attempt] = h
	}
	for _, c := range all.containers {
		// Children have their step's labels too, so only the name identifies the step's container.
		if h := newHandle(c.ID, c.ImageID, c.Labels, c.Mounts); hasName(c, containerName(h.Attempt)) {
			h.DockerSocket = out[h.Attempt].DockerSocket
			out[h.Attempt] = h
			continue
		}
		child(c.Labels)
	}
	for _, n := range all.networks {
		child(n.Labels)
	}
	for _, v := range all.volumes {
		child(v.Labels)
	}
	for _, c := range slices.Concat(all.services, all.files) {
		child(c.labels)
	}
	for _, id := range orphaned {
		if id != "" {
			child(map[string]string{LabelAttempt: string(id)})
		}
	}
	return out, nil
}
