package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/slipway-ci/slipway/agent/builds/imagemover"
	"github.com/slipway-ci/slipway/agent/builds/imagenames"
	"github.com/slipway-ci/slipway/agent/fleet/disk"
	"github.com/slipway-ci/slipway/agent/runs/supervisor"
	"github.com/slipway-ci/slipway/shared/builds/buildjob"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
	"github.com/slipway-ci/slipway/shared/wire"
)

const (
	// containersSuffix ends the ID of the record for a step's own containers, which always run on the host's engine.
	containersSuffix = ".own"
	maxDockerfile    = 1 << 20
)

// stepImages implements supervisor.Images.
type stepImages struct {
	mover   *imagemover.Mover
	engines *privateEngines // nil for an agent that runs only processes, which can still have a Docker socket
	agent   *agent
	ask     orders.Ask
}

func imageRecords(cfg Config) imagenames.Dir {
	return imagenames.Dir(filepath.Join(cfg.Dir, "image-names"))
}

func (a *agent) newStepImages(coordinators *sessionAdapter) *stepImages {
	cfg := imagemover.Config{
		Records: imageRecords(a.cfg), DockerHost: a.cfg.DockerHost, Ask: coordinators.Ask, Log: a.cfg.Log,
		Live:    func(id ci.AttemptID) bool { return a.sup.Knows(id) },
		Arrived: func(context.Context, string) {},
	}
	if a.engines != nil {
		cfg.Private = a.engines.manager
		cfg.Arrived = func(_ context.Context, id string) { a.runtimes.engine.Arrived(id) }
	}
	if a.registry != nil {
		cfg.Registry = func(run ci.RunID) imagemover.Registry { return a.registry.ForTransfer(run) }
	}
	return &stepImages{mover: imagemover.New(cfg), engines: a.engines, agent: a, ask: coordinators.Ask}
}

// request returns what an attempt inherits, for the host's engine.
func (s *stepImages) request(a *wire.Assignment, use supervisor.ImageUse) imagemover.Request {
	req := imagemover.Request{
		Record: imagenames.Record{ID: string(a.Attempt), Attempt: a.Attempt, Tenant: a.Tenant, Run: a.Run, Step: a.Step.ID},
		Logins: use.Logins, Say: use.Say,
	}
	if a.Step.Actions == nil && a.Inheritance != nil {
		req.Record.Run = a.Inheritance.Run
		req.Images = a.Inheritance.Images
	}
	return req
}

func (s *stepImages) Provide(ctx, keep context.Context, a *wire.Assignment, use supervisor.ImageUse) (err error) {
	req := s.request(a, use)
	if a.Step.Build != nil {
		req.Record.Passive = true
		req.Record.PushLog = filepath.Join(use.ReportDir, buildjob.PushLog)
		req.Images = slices.DeleteFunc(slices.Clone(req.Images), func(i ci.InheritedImage) bool {
			return a.Step.Build.PushesIndex() || !runimage.OnlyOnHosts(i.Result) // its builder pulls the others by digest
		})
	}
	if !supervisor.UsesHostEngine(a) {
		req.Record.Engine, err = s.engines.start(ctx, keep, a, s.mover.Holders(req.Record.Run, req.Images), use.Say)
	}
	if err == nil && a.Step.Build != nil {
		req.Images, err = basesOf(ctx, a.Step.Build, req.Images, use)
	}
	if err != nil {
		return err
	}
	_, err = s.mover.Provide(ctx, req)
	return err
}

// basesOf returns those of the run's built images that a build step can read.
func basesOf(ctx context.Context, b *ci.Build, built []ci.InheritedImage, use supervisor.ImageUse) ([]ci.InheritedImage, error) {
	if len(built) == 0 {
		return nil, nil
	}
	workspace, err := use.Workspace(ctx)
	if err != nil {
		return nil, err
	}
	text, readable := readDockerfile(workspace, path.Join(b.Context, cmp.Or(b.Dockerfile, "Dockerfile")))
	if !readable {
		return built, nil
	}
	return imagemover.ReadBy(text, built), nil
}

func readDockerfile(workspace, name string) (text string, ok bool) {
	root, err := os.OpenRoot(workspace)
	if err != nil {
		return "", false
	}
	defer root.Close()
	file, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return "", false
	}
	defer file.Close()
	data, err := io.ReadAll(io.LimitReader(file, maxDockerfile))
	return string(data), err == nil && len(data) < maxDockerfile
}

// ForContainers gives a step without host access nothing, because the host's engine runs only proven images for it.
// Such a step pulls what the run has pushed.
func (s *stepImages) ForContainers(ctx context.Context, a *wire.Assignment, use supervisor.ImageUse) (map[string]string, error) {
	req := s.request(a, use)
	err := runimage.CheckAllPassedOn(req.Images)
	if err != nil {
		return nil, err
	}
	req.Record.ID += containersSuffix
	req.Images = runimage.RunBy(&a.Step, req.Images)
	unpushed := slices.IndexFunc(req.Images, func(i ci.InheritedImage) bool { return runimage.OnlyOnHosts(i.Result) })
	if a.Restricted && unpushed >= 0 {
		image := req.Images[unpushed]
		return nil, fmt.Errorf("step %s has built the image %s, but a step without host access runs only images from registries; "+
			"push it in that step, or set pull: always to use the registry's", image.Step, image.Result.Name)
	}
	if a.Restricted || len(req.Images) == 0 {
		return nil, nil
	}
	names, err := s.mover.Provide(ctx, req)
	ids := map[string]string{}
	for name, b := range names {
		ids[name] = b.ID
		if b.Lost != "" {
			err = errors.Join(err, errors.New(b.Lost))
		}
	}
	return ids, err
}

func (s *stepImages) Tags(attempt ci.AttemptID) runimage.Tags {
	return orders.AttemptTags{Ask: s.ask, Attempt: attempt}
}

func (s *stepImages) Notes(attempt ci.AttemptID) []string { return s.mover.Notes(attempt) }

func (s *stepImages) Commit(ctx context.Context, a *wire.Assignment) ([]ci.ImageResult, error) {
	isDebug := a.Step.Debug != nil
	_, ownErr := s.mover.Commit(ctx, string(a.Attempt)+containersSuffix, imagemover.Ending{Scratch: isDebug})
	isPrivate := a.Step.Docker == ci.DockerPrivate || a.Step.PrivateEngine
	results, err := s.mover.Commit(ctx, string(a.Attempt), imagemover.Ending{
		Passes: runimage.Leaves(&a.Step) && !isDebug, Scratch: isDebug,
		EngineLost: isPrivate && (s.engines == nil || s.engines.Lost(ctx, a)),
	})
	return results, errors.Join(ownErr, err)
}

func (s *stepImages) HandOver(ctx context.Context, attempt ci.AttemptID) {
	s.uploadOrWarn(ctx, false, func(r *imagenames.Record) bool {
		return r.Attempt == attempt && slices.ContainsFunc(r.Results, ci.ImageResult.Built)
	})
}

func (s *stepImages) uploadOrWarn(ctx context.Context, leaving bool, selects func(*imagenames.Record) bool) {
	err := s.mover.Settle(ctx, leaving, selects)
	if err != nil && !errors.Is(ctx.Err(), context.Canceled) {
		s.agent.cfg.Log.Warn("cannot upload the images that this host holds for runs", "error", err)
	}
}

// hostImageOwner keeps the eviction of the host's images from taking one that a run needs.
type hostImageOwner struct {
	engineOwner
	images *stepImages
}

func (o hostImageOwner) Items(ctx context.Context) ([]disk.Item, error) {
	items, err := o.engineOwner.Items(ctx)
	inUse := o.images.mover.InUse()
	for i := range items {
		items[i].InUse = items[i].InUse || slices.Contains(inUse, items[i].ID)
	}
	return items, err
}

func (o hostImageOwner) Evict(ctx context.Context, i disk.Item) error {
	uploading, cancel := context.WithTimeout(ctx, evictionUploadTime)
	defer cancel()
	o.images.uploadOrWarn(uploading, true, func(r *imagenames.Record) bool { return r.Engine == "" && slices.Contains(r.Needed(), i.ID) })
	return o.engineOwner.Evict(ctx, i)
}

// privateImageOwner does the same for private engines.
type privateImageOwner struct {
	disk.Owner
	images *stepImages
}

func (o privateImageOwner) Evict(ctx context.Context, i disk.Item) error {
	uploading, cancel := context.WithTimeout(ctx, evictionUploadTime)
	defer cancel()
	o.images.uploadOrWarn(uploading, true, func(r *imagenames.Record) bool { return r.Engine == i.ID })
	return o.Owner.Evict(ctx, i)
}
