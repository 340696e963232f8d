package stepinit

import (
	"context"
	"runtime"
	"sync"
	"syscall"

	"github.com/slipway-ci/slipway/agent/runs/stepshell"
)

// shells are the init's children besides the step's command.
type shells struct {
	stop func() // ends all shells; nil without a server
	step *stepshell.Step

	mu      sync.Mutex // held during a fork, so that an exit is not reaped before it is awaited
	waiting map[int]chan syscall.WaitStatus
}

// prepareCommand starts to serve shells, and returns the program and the spec of the step's main process.
// In a debug run, that process only waits for the agent to end the step.
func (k *runner) prepareCommand(spec Spec) (path string, _ Spec, err error) {
	var cfg stepshell.Config
	cfg, spec.Env = stepshell.TakeConfig(spec.Env)
	if cfg.Dir != "" {
		err = k.shells.serve(cfg, spec)
	}
	if cfg.Debug {
		spec.Argv = []string{Name, PauseVerb}
		return "/proc/self/exe", spec, err
	}
	k.logError(err) // the step itself needs no shell
	path, err = lookPath(spec)
	return path, spec, err
}

func (s *shells) serve(cfg stepshell.Config, spec Spec) error {
	local := stepshell.Local{
		Env: spec.Env, Dir: spec.Dir,
		Find: func(name string, l stepshell.Local) string {
			path, _ := lookPath(Spec{Argv: []string{name}, Env: l.Env, Dir: l.Dir}) // empty on an error
			return path
		},
		Spawn: func(path string, argv []string, attr *syscall.ProcAttr) (int, func() syscall.WaitStatus, error) {
			return s.spawn(spec, path, argv, attr)
		},
	}
	s.step = &stepshell.Step{Local: local, Argv: spec.Argv, Prelude: cfg.Prelude}
	server := &stepshell.Server{Config: cfg, Run: s.step.Run, RunStep: s.step.RunStep}
	ctx, stop := context.WithCancel(context.Background())
	s.stop = stop
	s.waiting = map[int]chan syscall.WaitStatus{}
	return server.Start(ctx)
}

// spawn starts a process in the step's control groups.
func (s *shells) spawn(spec Spec, path string, argv []string, attr *syscall.ProcAttr) (int, func() syscall.WaitStatus, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.waiting == nil {
		return 0, nil, context.Canceled
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	leave, err := enterCgroups(spec, attr.Sys)
	if err != nil {
		return 0, nil, err
	}
	defer func() { _ = leave() }() // a thread that stays there ends with the step
	pid, err := syscall.ForkExec(path, argv, attr)
	if err != nil {
		return 0, nil, err
	}
	exit := make(chan syscall.WaitStatus, 1)
	s.waiting[pid] = exit
	return pid, func() syscall.WaitStatus { return <-exit }, nil
}

// reaped reports the exit of a child other than the main process.
func (s *shells) reaped(pid int, status syscall.WaitStatus) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.waiting[pid] != nil {
		s.waiting[pid] <- status
		delete(s.waiting, pid)
	}
}

// close ends the shells and refuses new ones, so that none outlives the step.
func (s *shells) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stop != nil {
		s.stop()
	}
	for pid, exit := range s.waiting {
		exit <- syscall.WaitStatus(syscall.SIGHUP)
		signal := syscall.SIGHUP // an interactive shell ignores SIGTERM
		if pid == s.step.Pid() {
			signal = syscall.SIGCONT // it has received the step's cancel signal, and may be suspended
		}
		_ = syscall.Kill(-pid, signal)
	}
	s.waiting = nil
}
