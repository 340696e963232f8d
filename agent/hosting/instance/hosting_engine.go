package instance

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/client"
	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/base/scriptshell"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// The labels of containers, networks and volumes. They differ from those of steps,
// so that nothing which cleans up after steps selects them.
const (
	labelOwner    = service.DockerLabel // see store.open
	labelCluster  = service.DockerLabel + ".cluster"
	labelService  = service.DockerLabel + ".service"
	labelTenant   = service.DockerLabel + ".tenant"
	labelInstance = service.DockerLabel + ".instance"
	labelRelease  = service.DockerLabel + ".release"
	labelEpoch    = service.DockerLabel + ".epoch"
	labelTask     = service.DockerLabel + ".task"
	labelProcess  = service.DockerLabel + ".process"
	labelVolume   = service.DockerLabel + ".volume"
	labelName     = service.DockerLabel + ".name"
	labelCopied   = service.DockerLabel + ".copied"
	// labelRevision is absent from the containers of older agents, which left the image's
	// VOLUMEs to the engine and sent only the plain health request.
	labelRevision = service.DockerLabel + ".revision"
	// labelHealthcheck marks a container that has had to pass the image's HEALTHCHECK by default since its
	// start. An upgrade of the agent must not change the health of a running instance.
	labelHealthcheck = service.DockerLabel + ".healthcheck"
)

// callTimeout bounds an engine call that does not wait for a container.
const callTimeout = 2 * time.Minute

// Limits provides the process limits that the engine can grant.
type Limits interface {
	// Ulimits returns the limits for a new container, or nil for the engine's defaults.
	Ulimits(context.Context) []*container.Ulimit
	// StartFailed takes the error of a container's start, which may show that the limits are outdated.
	StartFailed(error)
}

// engine is the Docker engine, limited to the objects of one owner.
type engine struct {
	api     *client.Client
	cluster string
	owner   string
	limits  Limits      // may be nil
	noInit  atomic.Bool // the engine has no docker-init
	helpers sync.Map    // the names of the helpers in use
}

func (e *engine) open(host, owner string) (err error) {
	e.owner = owner
	if e.api != nil {
		return nil
	}
	opts := []client.Opt{client.FromEnv, client.WithAPIVersionNegotiation()}
	if host != "" {
		opts = append(opts, client.WithHost(host))
	}
	e.api, err = client.NewClientWithOpts(opts...)
	return err
}

func (e *engine) close() {
	if e.api != nil {
		_ = e.api.Close() // only closes idle connections
	}
}

func (e *engine) labels(key service.Key) map[string]string {
	return map[string]string{labelOwner: e.owner, labelCluster: e.cluster, labelService: key.String()}
}

func (e *engine) owned() filters.Args {
	return filters.NewArgs(filters.Arg("label", labelOwner+"="+e.owner))
}

func containerName(id service.InstanceID) string { return service.DockerPrefix + string(id) }

// listed is a container as its labels describe it.
type listed struct {
	assignment service.Assignment
	started    bool
	paused     bool
	ip         netip.Addr // valid while it runs
}

func (e *engine) list(ctx context.Context) ([]listed, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	all, err := e.api.ContainerList(ctx, container.ListOptions{All: true, Filters: e.owned()})
	if err != nil {
		return nil, fmt.Errorf("cannot list containers: %w", err)
	}
	var found []listed
	for _, c := range all {
		id := service.InstanceID(c.Labels[labelInstance])
		if !slices.Contains(c.Names, "/"+containerName(id)) {
			continue // it inherited the labels from a committed image
		}
		epoch, _ := strconv.ParseUint(c.Labels[labelEpoch], 10, 64)
		l := listed{started: c.State != container.StateCreated, assignment: service.Assignment{
			ID: id, Key: service.ParseKey(c.Labels[labelService]), Tenant: ci.TenantID(c.Labels[labelTenant]),
			Release: c.Labels[labelRelease], Epoch: epoch, Task: c.Labels[labelTask] == "true",
			Process:     c.Labels[labelProcess],
			Credentials: true, // it may have secrets, so its output cannot be shown
		}}
		if c.NetworkSettings != nil && (c.State == container.StateRunning || c.State == container.StatePaused) {
			l.ip = e.address(l.assignment.Key, c.NetworkSettings.Networks)
		}
		l.paused = c.State == container.StatePaused
		found = append(found, l)
	}
	return found, nil
}

func (e *engine) address(key service.Key, endpoints map[string]*network.EndpointSettings) (ip netip.Addr) {
	if ep := endpoints[e.networkName(key)]; ep != nil {
		ip, _ = netip.ParseAddr(ep.IPAddress)
	}
	return ip
}

// containerState is the result of inspecting a container.
type containerState struct {
	exists, running bool
	// broken marks a container that can only be removed.
	broken bool
	// started is zero for a container that has never run.
	started  time.Time
	ip       netip.Addr
	exitCode int
	oom      bool

	storage
	id, image   string
	pid         int
	argv        []string
	withInit    bool
	stopSignal  unix.Signal // 0 if unknown
	healthcheck []string    // the command of the image's HEALTHCHECK
	older       bool        // see labelRevision

	countsHealthcheck bool // see labelHealthcheck
}

func (e *engine) inspect(ctx context.Context, a *service.Assignment) (containerState, error) {
	return e.inspectID(ctx, a.Key, a.ID)
}

func (e *engine) inspectID(ctx context.Context, key service.Key, id service.InstanceID) (containerState, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	c, err := e.api.ContainerInspect(ctx, containerName(id))
	if errdefs.IsNotFound(err) {
		return containerState{}, nil
	}
	if err != nil {
		return containerState{}, temporary{fmt.Errorf("cannot inspect the container: %w", err)}
	}
	s := containerState{
		exists: true, running: c.State.Running, exitCode: c.State.ExitCode, oom: c.State.OOMKilled,
		broken: c.State.Status == container.StateDead || c.State.Status == container.StateRemoving,
		id:     c.ID, image: c.Image, pid: c.State.Pid, storage: describeStorage(c.Mounts, c.Config.Labels),
		argv: slices.Concat(c.Config.Entrypoint, c.Config.Cmd), withInit: c.HostConfig.Init != nil && *c.HostConfig.Init,
		stopSignal: parseSignal(c.Config.StopSignal), healthcheck: healthCommand(c.Config.Healthcheck),
		older: c.Config.Labels[labelRevision] == "", countsHealthcheck: c.Config.Labels[labelHealthcheck] == "true",
	}
	s.started, _ = time.Parse(time.RFC3339Nano, c.State.StartedAt)
	if s.running && c.NetworkSettings != nil {
		s.ip = e.address(key, c.NetworkSettings.Networks)
	}
	return s, nil
}

// healthCommand returns the command of a HEALTHCHECK, or nil.
func healthCommand(h *container.HealthConfig) []string {
	switch {
	case h == nil || len(h.Test) < 2:
		return nil
	case h.Test[0] == "CMD-SHELL":
		return append([]string{"/bin/sh", "-c"}, h.Test[1:]...)
	}
	return h.Test[1:]
}

// ending describes why a container is not running.
func (s containerState) ending() string {
	switch {
	case !s.exists || s.broken:
		return "the container was removed"
	case s.oom && s.exitCode != 0:
		return fmt.Sprintf("exited with code %d: out of memory", s.exitCode)
	default:
		return strings.TrimSuffix(fmt.Sprintf("exited with code %d: %s", s.exitCode, scriptshell.ExplainExit(s.exitCode)), ": ")
	}
}

// ownInits are entrypoints that must be PID 1, such as those of s6-overlay and systemd.
var ownInits = []string{"/init", "/sbin/init", "/usr/sbin/init", "/lib/systemd/systemd", "/usr/lib/systemd/systemd"}

func (e *engine) inspectImage(ctx context.Context, id string) (*image.InspectResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	img, err := e.api.ImageInspect(ctx, id)
	return &img, err
}

func (e *engine) create(
	ctx context.Context, a *service.Assignment, img *image.InspectResponse, env []string, at Attachment, mounts []mount.Mount,
) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if a.Config.Health.Image && !a.Task && (img.Config == nil || healthCommand(img.Config.Healthcheck) == nil) {
		return errors.New("the service has `health: image`, but its image has no HEALTHCHECK")
	}
	cfg := &container.Config{Image: img.ID, Env: env, User: a.Config.User, StopSignal: a.Config.Stop.Signal, Labels: e.labels(a.Key)}
	cfg.WorkingDir = a.Config.Workdir
	if a.Process != "" {
		cfg.Labels[labelProcess] = a.Process
	}
	if a.Process != "" && !a.Config.Health.Image { // the image's check is that of the web server
		cfg.Healthcheck = &container.HealthConfig{Test: []string{"NONE"}}
	}
	cfg.Labels[labelTenant], cfg.Labels[labelInstance], cfg.Labels[labelRelease] = string(a.Tenant), string(a.ID), a.Release
	cfg.Labels[labelEpoch], cfg.Labels[labelTask] = strconv.FormatUint(a.Epoch, 10), strconv.FormatBool(a.Task)
	cfg.Labels[labelRevision] = "1"
	cfg.Labels[labelHealthcheck] = strconv.FormatBool(a.Config.Health.ImageTimeout > 0)
	grace := seconds(a.Config.Stop.Grace)
	cfg.StopTimeout = &grace // for a shutdown of the engine
	argv := setCommand(cfg, a, img)
	// PID 1 ignores signals that it has no handler for, so without an init many
	// programs would wait out the whole grace period.
	withInit := !e.noInit.Load() && (len(argv) == 0 || !slices.Contains(ownInits, argv[0]))
	limits := a.Config.Resources
	host := &container.HostConfig{
		NetworkMode: container.NetworkMode(at.Network), ExtraHosts: at.ExtraHosts, CapDrop: []string{"NET_RAW"}, Init: &withInit,
		LogConfig: container.LogConfig{Type: "json-file", Config: map[string]string{"max-size": "10m", "max-file": "3"}},
		Resources: container.Resources{NanoCPUs: limits.MilliCPU * 1e6, Memory: limits.Memory, MemorySwap: limits.Memory},
		Mounts:    mounts, ShmSize: a.Config.Shm,
	}
	if e.limits != nil {
		host.Ulimits = e.limits.Ulimits(ctx)
	}
	if isOneOff(a) {
		configureOneOff(a, cfg, host)
		host.Mounts = append(host.Mounts, withheldMounts(a, img)...)
	}
	if limits.Pids > 0 {
		host.PidsLimit = &limits.Pids
	}
	_, err := e.api.ContainerCreate(ctx, cfg, host, nil, nil, containerName(a.ID))
	if errdefs.IsConflict(err) {
		return temporary{err} // a request of the previous agent process is completing
	}
	return err
}

// setCommand sets what a container runs, and returns its complete command line.
func setCommand(cfg *container.Config, a *service.Assignment, img *image.InspectResponse) []string {
	command, args := a.Config.Command, a.Config.Args
	if a.Task && a.Process == "" {
		command, args = a.Config.Before, nil
		if a.Config.Update.BeforeArgs {
			command, args = nil, a.Config.Before
		}
	}
	if isDatabase(a, service.Redis) {
		command = redisStartScript.Command(strconv.FormatInt(a.Config.Resources.Memory, 10))
	}
	if len(command) > 0 {
		cfg.Entrypoint, cfg.Cmd = command[:1], slices.Concat(command[1:], args)
		return slices.Concat(command, args)
	}
	if cfg.Cmd = args; img.Config == nil {
		return args
	}
	if len(args) == 0 {
		args = img.Config.Cmd
	}
	return slices.Concat(img.Config.Entrypoint, args)
}

func (e *engine) start(ctx context.Context, id service.InstanceID) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	err := e.api.ContainerStart(ctx, containerName(id), container.StartOptions{})
	if err != nil && e.limits != nil {
		e.limits.StartFailed(err)
	}
	if err != nil && strings.Contains(err.Error(), "docker-init") && !e.noInit.Swap(true) {
		return missingInit{err}
	}
	return err
}

// missingInit is a start that failed before any user code ran. A new container will work.
type missingInit struct{ error }

// wait returns once the container is not running. It outlasts a restart of the engine.
func (e *engine) wait(ctx context.Context, a *service.Assignment) (containerState, error) {
	for {
		exited, failed := e.api.ContainerWait(ctx, containerName(a.ID), container.WaitConditionNotRunning)
		select {
		case <-exited:
			if s, err := e.inspect(ctx, a); err == nil {
				return s, nil
			}
		case <-failed: //nolint:errcheck // the container is gone or the engine is down; the inspection shows which
			if s, err := e.inspect(ctx, a); err == nil && !s.running {
				return s, nil
			}
		}
		if !retry.Pause(ctx, retryInterval) {
			return containerState{}, context.Cause(ctx)
		}
	}
}

func seconds(d time.Duration) int { return int(math.Ceil(d.Seconds())) }

// stop sends the container's stop signal and kills it after the grace period.
func (e *engine) stop(ctx context.Context, id service.InstanceID, grace time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, grace+callTimeout)
	defer cancel()
	timeout := seconds(grace)
	if err := e.api.ContainerStop(ctx, containerName(id), container.StopOptions{Timeout: &timeout}); err != nil && !errdefs.IsNotFound(err) {
		return temporary{fmt.Errorf("cannot stop the container: %w", err)}
	}
	return nil
}

// removeContainer deletes a container, and optionally its anonymous volumes. Named volumes stay.
func (e *engine) removeContainer(ctx context.Context, name string, anonymous bool) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	err := e.api.ContainerRemove(ctx, name, container.RemoveOptions{Force: true, RemoveVolumes: anonymous})
	if err != nil && !errdefs.IsNotFound(err) {
		return temporary{fmt.Errorf("cannot remove the container: %w", err)}
	}
	return nil
}
