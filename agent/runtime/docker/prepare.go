package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/network"

	"github.com/slipway-ci/slipway/agent/internal/network/containerca"
	"github.com/slipway-ci/slipway/agent/runtime"
	"github.com/slipway-ci/slipway/agent/stepinit"
	"github.com/slipway-ci/slipway/internal/base/retry"
	"github.com/slipway-ci/slipway/internal/network/hostnet"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// scriptTarget is where a step finds its script.
	scriptTarget = "/.slipway/script"
	gatewayName  = "host.docker.internal"
	// sharedMemory is how large /dev/shm may get, in bytes. Browsers and databases crash with
	// the engine's own 64 MiB; what is used of it counts as the step's memory.
	sharedMemory = 1 << 30
)

// Prepare fetches the image and creates the container. What lies in
// Spec.Writable by then is given to the image's user; what is put there later
// is not.
func (r *Runtime) Prepare(ctx context.Context, s runtime.Spec) (runtime.Handle, error) {
	if _, err := ref(runtime.Handle{Attempt: s.Attempt}); err != nil {
		return runtime.Handle{}, err
	}
	img, release, err := r.take(ctx, s)
	if err != nil {
		return runtime.Handle{}, err
	}
	defer release()
	img.user = cmp.Or(s.User, img.user)
	user, err := r.account(ctx, s, img)
	if err != nil {
		return runtime.Handle{}, err
	}
	img.user, s.Mounts = user.owner, user.mounts(s.Mounts)
	s.Replaced = replaceable(user.mounts(s.Replaced), s.Mounts)
	s.Mounts = append(s.Mounts, s.Replaced...)
	if err := own(ctx, append(makePointsBelow(s.Writable, s.Mounts), s.Writable...), img.user, r.remapped.Load()); err != nil {
		return runtime.Handle{}, infra(err, "give the step's directories to the image's user %s", img.user)
	}
	if err := r.share(ctx, s.Shared, img); err != nil {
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
	ctx, cancel := r.patient(ctx)
	defer cancel()
	gateway, err := r.Gateway(ctx)
	if err != nil {
		return runtime.Handle{}, infra(err, "prepare step %s", s.Step)
	}
	if err := makeRecordDir(s); err != nil {
		return runtime.Handle{}, infra(err, "create the directory for the exit record of step %s", s.Step)
	}
	if err := r.grant(ctx, s); err != nil {
		return runtime.Handle{}, infra(err, "prepare step %s", s.Step)
	}
	r.memo(s.Attempt).spec.Store(&s)
	made, cfg, err := r.createFor(ctx, s, img, gateway)
	for errdefs.IsConflict(err) {
		if h, err := r.adopt(ctx, s, cfg.Env, err); !errors.Is(err, errOutdated) {
			if err == nil && len(s.Replaced) > 0 && !r.hasStarted(ctx, h.ID) {
				err = r.fillReplaced(copying, s, img, h.ID)
			}
			if err == nil {
				err = containerca.Install(ctx, r.api(), networkOf(s), h.ID)
			}
			h.ServiceDigests = serviceDigests
			return h, err
		}
		made, cfg, err = r.createFor(ctx, s, img, gateway)
	}
	if err != nil {
		return runtime.Handle{}, infra(err, "create the container of step %s", s.Step)
	}
	if err := r.fillReplaced(copying, s, img, made.ID); err != nil {
		return runtime.Handle{}, err
	}
	r.giveParents(ctx, s, made.ID, user)
	r.memo(s.Attempt).keeper.Store(int32(keeperOf(cfg.Entrypoint)))
	r.memo(s.Attempt).fresh.Store(true)
	r.memo(s.Attempt).foreign.Store(cfg.Labels[labelForeign] != "")
	for _, w := range made.Warnings {
		r.cfg.Log.Debug("warning from the Docker engine", "attempt", s.Attempt, "warning", w)
	}
	h := runtime.Handle{
		Attempt: s.Attempt, Runtime: Name, ID: made.ID, ImageDigest: img.digest, Image: img.id, Record: recordDir(s),
		Sandbox: cfg.Labels[LabelSandbox], DockerSocket: s.DockerSocket, Services: len(s.Services) > 0,
		ServiceDigests: serviceDigests,
	}
	if len(cfg.Entrypoint) == 0 || cfg.Entrypoint[0] != initTarget {
		h.Record = ""
		r.without(s, r.noInitFor(cfg.Entrypoint))
	}
	return h, nil
}

// patient bounds what is asked of the engine before a step has begun: one that hangs, and
// answers nobody, must not keep steps that could run elsewhere.
func (r *Runtime) patient(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, r.answers, ci.Errorf(ci.Unavailable, "the Docker engine has not answered for %s", r.answers))
}

// createFor makes the container of a step, in a warm sandbox if there is one, and
// tells what it is made of.
func (r *Runtime) createFor(ctx context.Context, s runtime.Spec, img found, gateway string) (container.CreateResponse, *container.Config, error) {
	ulimits := r.Ulimits(ctx)
	defer r.enter()()
	m, sandbox := r.memo(s.Attempt), ""
	if s.Network != ci.NetworkNone && !knowsItself(s) && !s.OwnNetwork && len(s.Services)+len(s.ExtraHosts) == 0 && s.Join == nil {
		sandbox = r.claim(m, s.Tenant)
	}
	for {
		cfg, host := r.container(s, img, gateway, sandbox)
		host.Ulimits = ulimits
		cfg.Env = containerca.Environ(networkOf(s), cfg.Env)
		if err := checkWithoutInit(cfg, r.noInitFor(cfg.Entrypoint)); err != nil {
			return container.CreateResponse{}, nil, err
		}
		if err := errors.Join(secretEnv(s.EnvFile, cfg), r.ownNames(s, sandbox, host), makePoints(host.Mounts)); err != nil {
			return container.CreateResponse{}, nil, err
		}
		made, err := r.create(ctx, s.Attempt, cfg, host)
		switch {
		case r.invisible(err):
			r.giveUpInit("the engine does not see " + r.cfg.Init)
		case sandbox != "" && errdefs.IsNotFound(err): // somebody has removed it
			r.unclaim(m, false)
			sandbox = ""
		case err != nil:
			return made, cfg, err
		default:
			return made, cfg, containerca.Install(ctx, r.api(), networkOf(s), made.ID)
		}
	}
}

// networkOf returns the network whose CA a step's container gets. A builder connects to nothing itself.
func networkOf(s runtime.Spec) hostnet.Network {
	if s.Builder {
		return hostnet.Network{}
	}
	return hostnet.Current()
}

// makePoints makes the places at which something is mounted into a folder that is
// mounted read-only: there the engine cannot.
func makePoints(mounts []mount.Mount) error {
	for _, folder := range mounts {
		for _, m := range mounts {
			name, ok := strings.CutPrefix(m.Target, folder.Target+"/")
			if !ok || !folder.ReadOnly {
				continue
			}
			source, err := os.Stat(m.Source)
			if err != nil {
				return err
			}
			point := filepath.Join(folder.Source, name)
			if source.IsDir() {
				err = os.MkdirAll(point, 0o755)
			} else if f, failed := os.OpenFile(point, os.O_CREATE, 0o644); failed == nil {
				err = f.Close()
			} else {
				err = failed
			}
			if err != nil {
				return fmt.Errorf("cannot create the mount point for %s: %w", m.Target, err)
			}
		}
	}
	return nil
}

// create makes the container. An engine goes on making what it was asked for
// when the caller hangs up, so the call goes on too, and Remove waits for it:
// else the container would appear behind its back.
func (r *Runtime) create(ctx context.Context, id ci.AttemptID, cfg *container.Config, host *container.HostConfig) (container.CreateResponse, error) {
	type answer struct {
		made container.CreateResponse
		err  error
	}
	m, done := r.memo(id), make(chan answer, 1)
	if err := m.awaitCreate(ctx); err != nil {
		return container.CreateResponse{}, err
	}
	ok := r.tasks.Go("create the container of attempt "+string(id), func(ctx context.Context) {
		defer func() { <-m.creating }()
		made, err := r.api().ContainerCreate(ctx, cfg, host, nil, nil, name(id))
		done <- answer{made, err}
	})
	if !ok {
		<-m.creating
		return container.CreateResponse{}, ci.Errorf(ci.Unavailable, "the agent is stopping")
	}
	select {
	case a := <-done:
		return a.made, a.err
	case <-ctx.Done():
		return container.CreateResponse{}, context.Cause(ctx)
	}
}

// awaitCreate waits for the end of a create, and keeps the next from beginning.
func (m *memo) awaitCreate(ctx context.Context) error {
	select {
	case m.creating <- struct{}{}:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("cannot wait until the container is created: %w", ctx.Err())
	}
}

// errOutdated is of a container that an agent had asked for when it was killed, and that came
// behind the back of the next one: it has the keys of the first.
var errOutdated = errors.New("the container was created for another try")

// adopt takes the container that an earlier Prepare of the attempt made. One without what is
// in env goes, unless user code has run in it.
func (r *Runtime) adopt(ctx context.Context, s runtime.Spec, env []string, conflict error) (runtime.Handle, error) {
	id := s.Attempt
	c, err := r.api().ContainerInspect(ctx, name(id))
	if errdefs.IsNotFound(err) { // so far only its name is taken
		retry.Pause(ctx, 100*time.Millisecond)
		return runtime.Handle{}, errOutdated
	}
	if err != nil {
		return runtime.Handle{}, infra(err, "inspect the container of attempt %s", id)
	}
	if c.Config == nil || !r.ours(c.Config.Labels) || c.Config.Labels[LabelAttempt] != string(id) {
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
	h := handle(c.ID, c.Image, c.Config.Labels, c.Mounts)
	h.DockerSocket, h.Services = s.DockerSocket, len(s.Services) > 0
	if m := r.memo(id); h.Sandbox != r.held(m) {
		r.unclaim(m, true) // claimed now, and not needed
	}
	if h.Record == "" {
		r.without(s, r.noInitFor(c.Config.Entrypoint))
	}
	return h, nil
}

func (r *Runtime) ours(labels map[string]string) bool {
	return labels[LabelCluster] == r.cfg.Cluster && labels[LabelAgent] == string(r.cfg.Agent)
}

func handle(id, image string, labels map[string]string, mounts []container.MountPoint) runtime.Handle {
	h := runtime.Handle{
		Attempt: ci.AttemptID(labels[LabelAttempt]), Runtime: Name, ID: id, ImageDigest: labels[labelDigest], Image: image, Sandbox: labels[LabelSandbox],
	}
	if m := mounted(mounts, recordTarget); m != nil {
		h.Record = m.Source
	}
	return h
}

func mounted(mounts []container.MountPoint, target string) *container.MountPoint {
	for i := range mounts {
		if mounts[i].Destination == target {
			return &mounts[i]
		}
	}
	return nil
}

// container turns a spec into what the engine wants.
func (r *Runtime) container(s runtime.Spec, img found, gateway, sandbox string) (*container.Config, *container.HostConfig) {
	cfg := &container.Config{
		// By id: the name may mean another image a moment later.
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
			// The same for both: no swap.
			Memory: s.Resources.Memory, MemorySwap: s.Resources.Memory,
		},
		ShmSize: sharedMemory, SecurityOpt: r.readsHost(),
	}
	switch {
	case s.Network == ci.NetworkNone:
		host.NetworkMode = network.NetworkNone
		// The engine then sets up nothing in the empty network namespace, which is half of a start.
		// That includes /etc/hosts, which a user's program may need for localhost.
		cfg.NetworkDisabled = s.Builder
	case s.NetworkOf != "":
		host.NetworkMode = container.NetworkMode("container:" + s.NetworkOf)
	case s.Join != nil:
		// The source address identifies the service to the proxy, so it must not be forged.
		host.NetworkMode, host.ExtraHosts, host.CapDrop = container.NetworkMode(s.Join.Name), s.Join.ExtraHosts, []string{"NET_RAW"}
	case sandbox != "":
		// The engine refuses names of hosts here: they are the sandbox's.
		host.NetworkMode = container.NetworkMode("container:" + sandbox)
		cfg.Labels[LabelSandbox] = sandbox
	default:
		r.attach(host, gateway)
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
	if len(argv) > 0 { // else the engine says what the image lacks
		r.command(s, argv, cfg, host)
	}
	return cfg, host
}

// readsHost lets a container read what is mounted for it where SELinux would not. The files
// keep their own labels: they are the agent's, and its processes', too.
func (r *Runtime) readsHost() []string {
	if !r.confined.Load() {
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

// List finds the attempts of this cluster and agent of which there is a container,
// or anything that they made through their sockets.
func (r *Runtime) List(ctx context.Context) (map[ci.AttemptID]runtime.Handle, error) {
	if err := r.meetSwarm(ctx); err != nil {
		return nil, err
	}
	all, err := r.listChildren(ctx, LabelAttempt)
	if err != nil {
		return nil, err
	}
	lost, err := r.findStrays(ctx)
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
		// Children carry the labels of their step too; the name is the step's alone.
		if h := handle(c.ID, c.ImageID, c.Labels, c.Mounts); hasName(c, name(h.Attempt)) {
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
	for _, id := range lost {
		if id != "" {
			child(map[string]string{LabelAttempt: string(id)})
		}
	}
	return out, nil
}
