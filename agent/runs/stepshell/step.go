package stepshell

import (
	"context"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
)

// Step runs a step's own command in a debug run, and later commands with the directory and variables that it has left.
type Step struct {
	// Local has the step's initial directory and variables.
	Local   Local
	Argv    []string
	Prelude string

	mu    sync.Mutex
	pid   int
	state *scriptState // nil if it is unknown
	// command ends with the step's process, so nothing waits for it.
	command sync.WaitGroup
}

// exitError is the failure of a command that has exited.
type exitError int

func (e exitError) Error() string { return "exit code " + strconv.Itoa(int(e)) }

// Pid returns the process group of the step's command, or 0 before its start.
func (s *Step) Pid() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.pid
}

// RunStep is Server.RunStep. When ctx ends, it suspends the command, which then has no more effects and can be inspected.
func (s *Step) RunStep(ctx context.Context, out io.Writer) error {
	argv, stateFile, err := withPrelude(s.Argv, s.Prelude)
	if err != nil {
		return err
	}
	pid, wait, err := s.Local.start(context.WithoutCancel(ctx), Command{Argv: argv, Out: out, Err: out})
	if err != nil {
		return err
	}
	s.set(pid, nil)
	exited := make(chan int, 1)
	s.command.Go(func() { exited <- wait() })
	select {
	case code := <-exited:
		s.set(pid, parseState(readText(stateFile), s.Local.Env))
		if code != 0 {
			return exitError(code)
		}
		return nil
	case <-ctx.Done():
		_ = syscall.Kill(-pid, syscall.SIGSTOP) // it may have just exited
		s.set(pid, stateOfProcess(strconv.Itoa(pid)))
		fmt.Fprintf(out, "slipway: the step's command is suspended; `kill -CONT -%d` resumes it\n", pid)
		return ctx.Err()
	}
}

func (s *Step) set(pid int, state *scriptState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pid = pid
	s.state = state
}

// Run is Server.Run.
func (s *Step) Run(ctx context.Context, c Command) (int, error) {
	s.mu.Lock()
	state := s.state
	s.mu.Unlock()
	local := s.Local
	if state == nil {
		return local.Run(ctx, c)
	}
	local.Env = state.env
	_, err := os.Stat(state.dir)
	if err == nil {
		local.Dir = state.dir
	} else {
		fmt.Fprintf(c.Err, "slipway: starting in the working directory instead of the script's: %v\r\n", err)
	}
	if len(c.Argv) > 0 {
		return local.Run(ctx, c)
	}
	_, c.Argv, err = s.Local.resolve(nil) // the script's PATH may have no shell
	if err != nil {
		return 0, err
	}
	return runShell(ctx, local, c, state.startup)
}

// runShell runs a shell that first executes startup.
func runShell(ctx context.Context, local Local, c Command, startup string) (int, error) {
	if c.Terminal == nil {
		c.In = io.MultiReader(strings.NewReader(startup), c.In)
		return local.Run(ctx, c)
	}
	bash := strings.HasSuffix(c.Argv[0], "/bash")
	if bash {
		startup = "_slipway_path=$PATH; [ ! -f ~/.bashrc ] || . ~/.bashrc; PATH=$_slipway_path\n" + startup
	} else { // sh reads the file that ENV names, but many steps have their own ENV
		startup = `if [ -n "${_slipway_env+set}" ]; then ENV=$_slipway_env; else unset ENV; fi; unset _slipway_env` + "\n" + startup
	}
	file, err := memoryFile(startup)
	if err != nil {
		return 0, err
	}
	if bash {
		c.Argv = []string{c.Argv[0], "--rcfile", file}
	} else {
		c.Argv = []string{c.Argv[0], "-c", `[ -z "${ENV+set}" ] || export _slipway_env="$ENV"; export ENV=` + file + `; exec "$0"`, c.Argv[0]}
	}
	return local.Run(ctx, c)
}
