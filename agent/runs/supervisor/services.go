package supervisor

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/wire"
)

const (
	// serviceLogWait bounds how long the end of an attempt waits for the logs of its services.
	serviceLogWait = 20 * time.Second
	// maxServiceLog is how many bytes are kept of each service's log.
	maxServiceLog = 512 << 10
	// unreadyLines is how many lines of a service that failed to start are repeated with the error.
	unreadyLines = 10
)

// servicesOf returns the services of a step for its runtime.
func servicesOf(step *ci.Step, creds *ci.Credentials, network hostnet.Network) ([]runtime.Service, error) {
	var all []runtime.Service
	for _, s := range step.Services {
		env, _, err := splitValues(&ci.Step{Secrets: s.Secrets}, creds)
		if err != nil {
			return nil, err
		}
		for name, value := range s.Env {
			env = append(env, name+"="+value)
		}
		env = network.WithProxy(env, peerNames(step)...)
		slices.Sort(env)
		all = append(all, runtime.Service{
			ID: s.ID, Image: s.Image, Pull: s.Pull, Entrypoint: s.Entrypoint, Command: s.Command,
			Env: env, Resources: s.Limits(step.Resources), Ready: s.Ready, Ports: s.Ports,
		})
	}
	return all, nil
}

// startServices starts each service once the one before it is ready. Services are user code,
// so the attempt must have been accepted.
func (w *worker) startServices(ctx, wantCtx context.Context) error {
	services := w.entry.Assignment.Step.Services
	if len(services) == 0 {
		return nil
	}
	runner := w.containers(&w.entry.Assignment)
	if runner == nil {
		return ci.Errorf(ci.Unsupported, "the %s executor cannot run services", w.executor())
	}
	defer w.updateProgress(func(p *wire.Progress) { p.Note = "" })
	for _, s := range services {
		w.updateProgress(func(p *wire.Progress) { p.Note = "waiting for service " + s.ID })
		w.log.Say("starting service %s (%s)", s.ID, s.Image)
		began := time.Now()
		if err := runner.StartService(wantCtx, w.id, runtime.Service{ID: s.ID, Ready: s.Ready}); err != nil {
			if ctx.Err() == nil {
				w.appendServiceLogs(ctx, s.ID)
			}
			return err
		}
		if isUnchecked(wantCtx, runner, w.id, s.ID, s.Ready) {
			w.log.Say("service %s has started, but its readiness was not checked; to wait for it, set ready: { tcp: PORT } or ready: { cmd: COMMAND }", s.ID)
			continue
		}
		w.log.Say("service %s is ready after %s", s.ID, time.Since(began).Round(100*time.Millisecond))
	}
	return nil
}

// isUnchecked reports whether neither the workflow nor the image has a readiness check for a started service.
func isUnchecked(ctx context.Context, runner runtime.Containers, attempt ci.AttemptID, id string, ready ci.Readiness) bool {
	if len(ready.Command) > 0 || ready.TCP != 0 {
		return false
	}
	return runner.ServiceLacksHealthCheck(ctx, attempt, id)
}

// appendServiceLogs adds the end of each service's log to the attempt's log. The last lines of
// the service named failed are repeated outside its group, where every reader sees them.
func (w *worker) appendServiceLogs(ctx context.Context, failed string) {
	services := w.entry.Assignment.Step.Services
	runner := w.containers(&w.entry.Assignment)
	if len(services) == 0 || runner == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, serviceLogWait)
	defer cancel()
	for _, s := range services {
		tail := &lineTail{limit: logpath.MaxServiceLines / len(services)}
		exit, err := w.readServiceLog(ctx, runner, s.ID, tail)
		if ci.KindOf(err) == ci.NotFound {
			continue
		}
		if err != nil {
			w.log.Say("cannot read the log of service %s: %v", s.ID, err)
			continue
		}
		w.log.Say("%s", logpath.ServiceGroupStart(s.ID, logpath.ServiceSummary(len(tail.lines), tail.total)))
		for _, line := range tail.lines {
			w.log.Say("%s", logpath.ServiceLine(s.ID, line))
		}
		w.log.Say("%s", logpath.ServiceGroupEnd)
		if s.ID == failed {
			for _, line := range tail.lines[max(0, len(tail.lines)-unreadyLines):] {
				w.log.Say("[%s] %s", s.ID, line)
			}
		} else if exit != "" {
			w.log.Say("warning: service %s %s before the step finished", s.ID, exit)
		}
	}
}

// readServiceLog masks the complete log before it is cut, so that no cut splits a secret.
func (w *worker) readServiceLog(ctx context.Context, runner runtime.Containers, id string, tail *lineTail) (exit string, err error) {
	defer tail.flush()
	masker, lost := w.secrets.current()
	if lost != nil {
		return "", fmt.Errorf("it is withheld: %s", lost.Error())
	}
	if masker == nil {
		return runner.ServiceLog(ctx, w.id, id, tail)
	}
	sink := newMaskSink(tail, masker, "")
	if exit, err = runner.ServiceLog(ctx, w.id, id, sink); err != nil {
		return "", err
	}
	return exit, sink.flush()
}

// lineTail is a runtime.Sink that keeps the last lines, within limit and maxServiceLog.
type lineTail struct {
	limit   int
	lines   []string
	size    int       // of lines
	total   int       // including the lines that were dropped
	partial [2][]byte // stdout, stderr
}

func (t *lineTail) Write(batch ...runtime.Record) error {
	for _, r := range batch {
		line := &t.partial[0]
		if r.Stderr {
			line = &t.partial[1]
		}
		if len(*line)+len(r.Data) > runtime.MaxRecord && len(*line) > 0 {
			t.add(line)
		}
		if *line = append(*line, r.Data...); !r.Partial {
			t.add(line)
		}
	}
	return nil
}

// flush adds the lines that have no newline.
func (t *lineTail) flush() {
	for i := range t.partial {
		if len(t.partial[i]) > 0 {
			t.add(&t.partial[i])
		}
	}
}

func (t *lineTail) add(line *[]byte) {
	t.lines, t.size = append(t.lines, string(*line)), t.size+len(*line)
	*line, t.total = (*line)[:0], t.total+1
	for len(t.lines) > t.limit || t.size > maxServiceLog {
		t.lines, t.size = t.lines[1:], t.size-len(t.lines[0])
	}
}
