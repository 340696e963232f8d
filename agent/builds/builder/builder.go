// Package builder is the program of a build step. An agent runs it in an empty container with the
// workspace and a Docker socket. It has the engine's BuildKit build a Dockerfile, and pushes the image.
package builder

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/builds/buildjob"
	"github.com/slipway-ci/slipway/shared/ci"
)

// MaybeMain runs the builder and exits if an agent has started the binary for a build step.
func MaybeMain() {
	if len(os.Args) != 3 || os.Args[1] != buildjob.Verb {
		return
	}
	// The handler stays until the exit: the agent signals a step that has reported, and needs its exit code.
	ctx, _ := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	err := runFile(ctx, os.Args[2], os.Stdout)
	if _, unavailable := errors.AsType[*baseUnavailableError](err); unavailable {
		os.Exit(buildjob.ExitBaseUnavailable)
	}
	if err != nil {
		os.Exit(1)
	}
	os.Exit(0)
}

// report is the step's final report.
type report struct {
	State   string            `json:"state"`
	Message string            `json:"message,omitempty"`
	Outputs map[string]string `json:"outputs,omitempty"`
}

// runFile runs a job and writes its report. It prints the error that it returns.
func runFile(ctx context.Context, path string, out io.Writer) (err error) {
	defer func() {
		if err != nil {
			fmt.Fprintf(out, "\nERROR: %s\n", err)
		}
	}()
	var job buildjob.Job
	data, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(data, &job)
	}
	if err != nil {
		return fmt.Errorf("cannot read the build job: %w", err)
	}
	outputs, err := run(ctx, &job, out)
	result := report{State: "succeeded", Outputs: outputs}
	switch {
	case ctx.Err() != nil:
		return errors.New("the build was canceled")
	case errors.Is(err, errEngineLost):
		return err // without a report, the agent checks the engine and may retry the step
	case err != nil:
		result = report{State: "failed", Message: err.Error()}
	}
	data, _ = json.Marshal(result) // strings always encode
	return errors.Join(err, atomicfile.WriteUnsynced(job.Report, data, 0o644))
}

// builder holds the state of one job.
type builder struct {
	job     *buildjob.Job
	engine  *engine
	source  *source
	session *session
	out     io.Writer
	sayMu   sync.Mutex

	registry *clusterRegistry
	// path is the image's repository in the cluster's registry, and repository is the engine's name of it.
	path       string
	repository string

	// pinned maps the names with digests that BuildKit receives to what the Dockerfile says.
	pinned map[string]baseUse
	// mirrored is the set of the bases that the engine has under the name of the cluster's mirror.
	mirrored sync.Map
	// pull makes BuildKit resolve the other bases at their registries, even if the engine has their tags.
	pull bool
	// pushes has the targets of build.push that have got the image.
	pushes []buildjob.Push

	caches     []storedCache // in the order of readableTags
	cacheFrom  []string      // the result of cacheSources
	generation generation
	reset      bool // the build starts its generation, and reuses nothing
	earlier    earlier
}

// run builds and pushes the image, and returns the step's outputs.
func run(ctx context.Context, job *buildjob.Job, out io.Writer) (map[string]string, error) {
	b := &builder{job: job, registry: newClusterRegistry(job), out: out, path: string(job.Tenant) + "/" + job.Build.Name}
	defer b.registry.client.CloseIdleConnections()
	b.repository = job.Registry + "/" + b.path
	targets, err := pushTargets(job)
	if err != nil {
		return nil, err
	}
	if job.Build.PushesIndex() {
		return b.pushIndex(ctx, targets)
	}
	b.source, err = openSource(job)
	if err != nil {
		return nil, err
	}
	if len(job.Build.Sources) > 0 {
		b.say("the build sees only the service's sources: %s", strings.Join(job.Build.Sources, ", "))
		if len(job.Inputs) > 0 {
			b.say("the build also sees the step's inputs")
		}
	}
	b.engine, err = connectEngine(ctx, job.Socket)
	if err != nil {
		return nil, err
	}
	err = b.findCaches(ctx)
	if err != nil {
		return nil, err
	}
	defer b.dropFetchedCaches(ctx)
	err = b.pinBases(ctx)
	if err != nil {
		return nil, err
	}
	b.cacheFrom = b.cacheSources(ctx)
	b.useHostNetwork()
	b.session, err = openSession(ctx, b.engine, job, b.source)
	if err != nil {
		return nil, err
	}
	defer b.session.close()

	tag := buildjob.CacheTag(job.Trust, b.arch(), "")
	built, err := b.build(ctx, b.uniqueName(tag))
	if err != nil && len(job.Build.Sources) > 0 && strings.Contains(err.Error(), "not found") {
		err = fmt.Errorf("%w; if the repository has that file, add it to sources in the service file", err)
	}
	if err != nil {
		return nil, err
	}
	defer b.engine.untag(ctx, b.uniqueName(tag))
	image, err := b.engine.inspect(ctx, b.uniqueName(tag))
	if err != nil {
		return nil, fmt.Errorf("cannot inspect the built image: %w", err)
	}
	if job.Build.Platform != "" && image.Architecture != b.arch() {
		return nil, fmt.Errorf("the build for %s has produced an image for linux/%s; remove --platform from the last FROM, and use a base image that has %[1]s",
			job.Build.Platform, image.Architecture)
	}
	if image, err = b.preferEarlier(ctx, built, image, b.uniqueName(tag)); err != nil {
		return nil, err
	}
	b.dropStaleStages(ctx)
	digest, current, err := b.pushImage(ctx, b.uniqueName(tag))
	if err != nil {
		return nil, err
	}
	ref := ci.RegistryHost + "/" + b.path + "@" + digest
	for _, target := range targets {
		if err := b.copyTo(ctx, b.uniqueName(tag), image.ID, ref, target); err != nil {
			return nil, err
		}
	}
	if current {
		b.exportStages(ctx, built)
	}
	b.say("built %s", ref)
	return map[string]string{
		ci.BuildOutputRef: ref, ci.BuildOutputPorts: tcpPorts(image),
		ci.BuildOutputBases: strings.Join(b.basesRead(ctx, built), ","),
	}, nil
}

// arch returns the architecture of the image.
func (b *builder) arch() string {
	return cmp.Or(strings.TrimPrefix(b.job.Build.Platform, "linux/"), runtime.GOARCH)
}

func (b *builder) say(format string, args ...any) {
	b.sayMu.Lock()
	defer b.sayMu.Unlock()
	fmt.Fprintf(b.out, format+"\n", args...)
}

// uniqueName returns the name on the engine whose push moves tag in the cluster's registry.
func (b *builder) uniqueName(tag string) string {
	return b.repository + ":" + buildjob.UniqueTag(tag, b.job.Attempt)
}

// canonical restores the user's names in a text of the engine: that of the cluster's registry, and the images in flags.
func (b *builder) canonical(text string) string {
	text = strings.ReplaceAll(b.withOrigins(text), b.job.Registry+"/", ci.RegistryHost+"/")
	text = strings.ReplaceAll(text, caMounts(), "")
	for name, use := range b.pinned {
		text = strings.ReplaceAll(text, "from="+name, "from="+use.written)
	}
	return text
}

func tcpPorts(i *image) string {
	exposed, _ := i.Config["ExposedPorts"].(map[string]any)
	ports := map[int]bool{}
	for entry := range exposed {
		if port, err := strconv.Atoi(strings.TrimSuffix(entry, "/tcp")); err == nil {
			ports[port] = true
		}
	}
	return listPorts(ports)
}

func listPorts(ports map[int]bool) string {
	var list []string
	for _, port := range slices.Sorted(maps.Keys(ports)) {
		list = append(list, strconv.Itoa(port))
	}
	return strings.Join(list, ",")
}
