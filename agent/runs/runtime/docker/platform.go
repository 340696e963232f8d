package docker

import (
	"context"
	"fmt"
	goruntime "runtime"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Only the kernel knows whether an image of another architecture runs here: the host may emulate
// it, or the image may be mislabeled. Such a container is therefore started like any other, and
// watched for a moment before its step counts as running.

const (
	// labelForeign holds the platform of an image that is not the engine's.
	labelForeign = "io.slipway.foreign-platform"
	// foreignWait is how long Start watches such a container. A later failure is found by Wait.
	foreignWait = 5 * time.Second
)

// runtimeExecError matches how runc begins its message about a command that it cannot execute.
var runtimeExecError = lazyregexp.New(`^(exec |standard_init_linux)`)

// notePlatform records the engine's architecture, which it names as uname does.
func (r *Runtime) notePlatform(machine string) {
	arch, ok := map[string]string{"x86_64": "amd64", "aarch64": "arm64"}[machine]
	if ok {
		r.arch.Store(&arch)
	}
}

// platform returns the engine's platform, such as linux/amd64.
func (r *Runtime) platform() string {
	arch := r.arch.Load()
	if arch == nil {
		return "linux/" + goruntime.GOARCH
	}
	return "linux/" + *arch
}

// markForeign labels the container of an image for another platform.
func (r *Runtime) markForeign(labels map[string]string, img localImage) {
	if img.platform != "" && img.platform != r.platform() {
		labels[labelForeign] = img.platform
	}
}

// wrongPlatform returns an error if a container has exited because the host cannot execute its image.
func (r *Runtime) wrongPlatform(ctx context.Context, c container.InspectResponse) error {
	if c.Config == nil || c.Config.Labels[labelForeign] == "" || c.State == nil || c.State.Running {
		return nil
	}
	// Our init exits with 126. Without it, the container runtime exits with 1 or 255.
	hasInit := len(wrappedCommand(c)) > 0
	if c.State.ExitCode == 0 || (hasInit && c.State.ExitCode != 126) {
		return nil
	}
	last, _ := r.lastStderrLine(ctx, c.ID) // without a log, the exit code stands
	// The step's own output must not be taken for that of what starts it.
	unstarted := strings.HasPrefix(last, stepinit.Unstarted) || (!hasInit && runtimeExecError.MatchString(last))
	if !unstarted {
		last = c.State.Error
	}
	if !strings.Contains(last, "exec format error") {
		return nil
	}
	return r.platformError(c.Config.Labels[labelImage], c.Config.Labels[labelForeign])
}

func (r *Runtime) platformError(image, has string) error {
	return fmt.Errorf("image %s is for %s, and this host is %s; use an image for %[3]s, or an agent of the image's platform", image, has, r.platform())
}

// awaitForeign returns a problem if the started container turns out to be for another platform.
func (r *Runtime) awaitForeign(ctx context.Context, id string) error {
	brief, cancel := context.WithTimeout(ctx, foreignWait)
	defer cancel()
	_, err := r.awaitExit(brief, id)
	var c container.InspectResponse
	if err == nil {
		c, err = r.api().ContainerInspect(brief, id)
	}
	if err != nil {
		return nil //nolint:nilerr // it runs, or Wait finds out
	}
	err = r.wrongPlatform(brief, c)
	if err != nil {
		return &runtime.Problem{Reason: ci.ReasonImagePlatform, Err: err}
	}
	return nil
}

// lacksPlatform reports whether a pull failed because the image has no variant for this host.
func lacksPlatform(err error) bool {
	text := strings.ToLower(err.Error())
	return strings.Contains(text, "no matching manifest") || strings.Contains(text, "no match for platform")
}

// missingPlatform is the problem of such a pull. It names the image's platforms if the registry lists them.
func (r *Runtime) missingPlatform(ctx context.Context, image string, with login) error {
	ctx, cancel := context.WithTimeout(ctx, registryWait)
	defer cancel()
	remote, _ := r.api().DistributionInspect(ctx, image, with.encoded)
	has := platformsOf(remote)
	if len(has) == 0 {
		has = []string{"another platform"}
	}
	return &runtime.Problem{Reason: ci.ReasonImagePlatform, Err: ci.Errorf(ci.NotFound, "%w", r.platformError(image, strings.Join(has, ", ")))}
}
