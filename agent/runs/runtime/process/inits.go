package process

import (
	"context"
	"log/slog"
	"os/exec"
	"sync"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// inits are the init processes that this agent has started and must reap.
type inits struct {
	argv    []string
	logPath string // file for the inits' own error messages
	log     *slog.Logger

	mu        sync.Mutex
	byAttempt map[ci.AttemptID][]*stepinit.Init // several when Start was repeated
}

// run starts an init for the step in dir.
func (p *inits) run(ctx context.Context, attempt ci.AttemptID, dir string, aliases []runtime.Mount) error {
	i, err := p.launch(aliases)
	if err != nil {
		return err
	}
	_, err = i.Run(ctx, dir) // the init may run the step even after an error
	p.mu.Lock()
	defer p.mu.Unlock()
	p.byAttempt[attempt] = append(p.byAttempt[attempt], i)
	return err
}

func (p *inits) launch(aliases []runtime.Mount) (i *stepinit.Init, err error) {
	if len(aliases) == 0 {
		return stepinit.Launch(p.argv, p.logPath)
	}
	err = withAliases(aliases, func() (err error) {
		i, err = stepinit.Launch(p.argv, p.logPath)
		return err
	})
	return i, err
}

// reap waits for the inits of an attempt that has finished.
func (p *inits) reap(attempt ci.AttemptID) {
	p.mu.Lock()
	all := p.byAttempt[attempt]
	delete(p.byAttempt, attempt)
	p.mu.Unlock()
	for _, i := range all {
		if err := i.End(); err != nil {
			p.log.Warn("cannot reap the init of a step", "err", err)
		}
	}
}

// findInit returns the command line of an init of this version. An upgrade replaces only the
// agent's binary, and an older slipway-init beside it would start steps without their secrets.
func findInit() []string {
	self := []string{"/proc/self/exe"}
	found := stepinit.Find()
	if found[0] != self[0] && exec.Command(found[0], stepinit.SpeaksVerb, stepinit.Protocol).Run() != nil {
		return self
	}
	return found
}
