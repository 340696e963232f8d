package engines

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/agent/runs/runtime/cgroup"
	"github.com/slipway-ci/slipway/shared/base/dirlock"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// startWait bounds how long dockerd may take until it answers.
	startWait = 2 * time.Minute
	// checkEvery is how often a keeper checks its engine.
	checkEvery = time.Second
	// strayWait is how long after the last attempt the engine may still have other processes than its own.
	strayWait = 5 * time.Second
	// readyWord is what a keeper reports to its agent once the engine answers.
	readyWord = "ready"
)

var errStopping = errors.New("the private engine is stopping")

// keeper runs one engine from outside its namespaces, in a process that outlives the agent.
type keeper struct {
	cfg    launchConfig
	log    *slog.Logger
	tasks  *lifecycle.Tasks
	relays *relays
	nest   cgroup.Nest
	root   int // the host's ID of the engine's root user
	daemon *daemon

	net, uplink netns
	registry    atomic.Pointer[string]
	stop        context.CancelCauseFunc

	// changing is held while an attempt is attached or detached, which can take long.
	changing sync.Mutex
	mounts   mountTable
	pristine rootListing // before the first attempt
	// historyEmpty says that BuildKit has no record of an attempt's build.
	historyEmpty bool

	mu        sync.Mutex
	attempts  map[ci.AttemptID]*attached
	loans     int // see lend
	idleSince time.Time
	// unconfirmed has the digests of the tags that the mirror has supplied since the engine was last idle.
	unconfirmed map[string]string
}

// RunKeeper is the process that Config.Command starts. It reads its configuration from in,
// reports the result of the start to out and closes it, and returns when the engine has stopped.
// The keeper starts the same command again as the engine's init.
func RunKeeper(ctx context.Context, in io.Reader, out io.WriteCloser) error {
	k := &keeper{attempts: map[ci.AttemptID]*attached{}, unconfirmed: map[string]string{}}
	report := func() {
		_, _ = io.WriteString(out, readyWord) // the agent may have been killed
		_ = out.Close()
	}
	err := json.NewDecoder(in).Decode(&k.cfg)
	if err == nil && k.cfg.Init != nil {
		err = runInit(ctx, *k.cfg.Init)
		if err != nil {
			fmt.Fprintln(os.Stderr, strings.ReplaceAll(err.Error(), "\n", "; ")) // the keeper reports the last line
		}
		return err
	}
	if err == nil {
		k.registry.Store(&k.cfg.Registry)
		err = k.run(ctx, report)
	}
	if err != nil {
		_, _ = io.WriteString(out, err.Error())
	}
	return err
}

func (k *keeper) run(ctx context.Context, ready func()) error {
	unix.Umask(0o022)
	p := k.cfg.Paths
	lock, err := dirlock.Take(p.lock())
	if err != nil {
		return err
	}
	defer func() { _ = lock.Release() }()
	logFile, err := os.OpenFile(p.log(), os.O_WRONLY|os.O_CREATE|os.O_APPEND|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer logFile.Close()
	k.log = slog.New(slog.NewTextHandler(boundedLog{logFile}, nil))
	slot, slotLock, err := lockSlot(hostDir, k.cfg.Slot)
	if err != nil {
		return err
	}
	defer slotLock.Close()
	budgets, err := cgroup.OpenBudgets(ctx, k.cfg.CgroupDriver, k.cfg.CgroupOwner)
	if err != nil {
		return err
	}
	k.root, k.nest = rootID(slot), budgets.Nest(p.ID)
	k.tasks = lifecycle.NewTasks(context.WithoutCancel(ctx))
	k.relays = newRelays(k.tasks)
	defer k.tearDown(context.WithoutCancel(ctx))
	ctx, k.stop = context.WithCancelCause(ctx)
	defer k.stop(nil)
	if k.cfg.Lifetime > 0 {
		expiry := time.AfterFunc(k.cfg.Lifetime, func() { k.stop(errors.New("its lifetime has expired")) })
		defer expiry.Stop()
	}
	if err := k.start(ctx, boundedLog{logFile}); err != nil {
		return err
	}
	if err := k.serve(ctx); err != nil {
		return err
	}
	ready()
	k.watch(ctx)
	k.log.Info("stopping the engine", "cause", context.Cause(ctx))
	return nil
}

// start returns once dockerd answers, with nothing left of earlier attempts.
func (k *keeper) start(ctx context.Context, log io.Writer) (err error) {
	ctx, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	if k.uplink.file, err = namespaceOf(k.cfg.Uplink.PID, "net"); err != nil {
		return err
	}
	mtu, _, err := k.uplink.link("eth0")
	if err != nil {
		return err
	}
	version, err := dockerdVersion(ctx)
	if err != nil {
		return err
	}
	storage := storageFor(version, k.cfg.Settings.ContainerdStore)
	if err := errors.Join(ownData(k.cfg.Paths.data(), k.root, storage), k.removeSockets()); err != nil {
		return err
	}
	if err := buildRoot(k.cfg.Paths, k.root, k.cfg.Settings.daemonConfig(mtu, version, storage), k.cfg.Settings.CABundle); err != nil {
		return err
	}
	if err := k.nest.Create(ctx, k.root); err != nil {
		return err
	}
	// The keeper creates the socket where the engine cannot replace it with a link to another one.
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: k.cfg.Paths.docker(), Net: "unix"})
	if err != nil {
		return err
	}
	listener.SetUnlinkOnClose(false)
	socket, err := listener.File()
	if err = errors.Join(err, listener.Close()); err != nil {
		return err
	}
	k.daemon, err = startDaemon(k.tasks, k.root, k.cfg.Paths, socket, log)
	if err = errors.Join(err, socket.Close()); err != nil {
		return err
	}
	k.mounts = mountTable{root: k.root, byPath: map[string]*mounted{}}
	if k.mounts.userns, err = k.daemon.namespace("user"); err != nil {
		return err
	}
	if k.net.file, err = k.daemon.namespace("net"); err != nil {
		return err
	}
	// The CPU is not limited yet, which would only slow down the start.
	limits := ci.Resources{Memory: allowance.Memory, Pids: allowance.Pids}
	if err := k.nest.Limit(ctx, limits); err != nil {
		k.log.Warn("steps of the previous engine exceed the idle limits", "error", err)
	}
	if err := errors.Join(k.nest.Enter(ctx, k.daemon.process.Pid), k.connect(ctx, mtu)); err != nil {
		return err
	}
	err = k.startDockerd(ctx, storage)
	if err != nil {
		return err
	}
	k.idleSince = time.Now()
	if err := errors.Join(removeObjects(ctx, k.cfg.Paths.docker()), k.forgetBuilds(ctx)); err != nil {
		return err
	}
	k.pristine, err = listRoot(k.cfg.Paths.root())
	return err
}

// startDockerd returns once dockerd answers with a storage driver that exports correct layers.
func (k *keeper) startDockerd(ctx context.Context, storage string) error {
	var info storageInfo
	err := k.daemon.proceed(initConfig{Storage: storage, Env: k.cfg.Settings.environment()})
	if err == nil {
		err = call(ctx, k.cfg.Paths.docker(), http.MethodGet, "/info", nil, &info)
	}
	if err != nil {
		k.daemon.stop(k.nest.Thaw) // this completes its log
		return fmt.Errorf("dockerd did not start: %s", lastLine(k.cfg.Paths.log()))
	}
	return info.check(storage)
}

func lastLine(path string) []byte {
	text, _ := os.ReadFile(path) // it only explains another error
	text = bytes.TrimSpace(text)
	return text[max(bytes.LastIndexByte(text, '\n')+1, len(text)-1000):]
}

func (k *keeper) removeSockets() (err error) {
	for _, pattern := range []string{"*.sock", "*" + linkSuffix} {
		found, _ := filepath.Glob(filepath.Join(k.cfg.Paths.Run, pattern))
		for _, path := range found {
			err = errors.Join(err, os.Remove(path))
		}
	}
	return err
}

// watch returns when the engine should stop.
func (k *keeper) watch(ctx context.Context) {
	k.tasks.Go("ports", func(context.Context) {
		for retry.Pause(ctx, checkEvery) {
			k.syncPorts(ctx)
		}
	})
	tick := time.NewTicker(checkEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-k.daemon.exited:
			k.stop(errors.New("dockerd has exited"))
		case <-tick.C:
			k.check()
		}
	}
}

// orphaned reports whether the agent's directory was deleted, so that no agent will clean up.
func (k *keeper) orphaned() bool {
	_, err := os.Stat(k.cfg.Paths.record())
	return errors.Is(err, os.ErrNotExist)
}

func (k *keeper) check() {
	if k.orphaned() {
		k.stop(errors.New("its directory was deleted"))
	}
	if !sameNamespace(k.uplink.file, k.cfg.Uplink.PID) {
		k.stop(errors.New("its uplink container has stopped"))
	}
	if !k.changing.TryLock() {
		return
	}
	defer k.changing.Unlock()
	s := k.status()
	switch idle := time.Since(s.IdleSince); {
	case len(s.Attempts) > 0 || s.Lent:
	case idle > k.cfg.Idle:
		k.stop(errors.New("it is idle"))
	case idle > strayWait && k.nest.Processes() > ownProcesses:
		k.stop(errors.New("a step has left processes outside its containers"))
	}
}

func sameNamespace(file *os.File, pid int) bool {
	held, err := file.Stat()
	if err != nil {
		return false
	}
	current, err := os.Stat(fmt.Sprintf("/proc/%d/ns/net", pid))
	return err == nil && os.SameFile(held, current)
}

// tearDown removes everything but the data. If attempts remain, their containers still use the
// outer control group, and the agent removes it after them.
func (k *keeper) tearDown(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	err := k.removeSockets()
	if k.daemon != nil {
		k.daemon.stop(k.nest.Thaw)
	}
	err = errors.Join(err, k.tasks.Stop(), k.nest.Clear(ctx), removeRoot(k.cfg.Paths))
	containers := []string{"/containers/" + k.cfg.Uplink.ID + "?force=1", "/containers/" + anchorName(k.cfg.Paths) + "?force=1"}
	err = errors.Join(err, deleteAll(ctx, k.cfg.HostSocket, containers))
	if k.orphaned() {
		err = errors.Join(err, k.nest.Remove(ctx), os.RemoveAll(k.cfg.Paths.Run))
	} else if len(claims(k.cfg.Paths)) == 0 {
		if err = errors.Join(err, k.nest.Remove(ctx)); err == nil {
			_ = os.Remove(k.cfg.Paths.Run) // it stays if an attempt has just claimed the engine
		}
	}
	if err != nil {
		k.log.Error("cannot remove everything; the agent tries again", "error", err)
	}
}
