package instance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/volume"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// volumes creates and deletes the volumes of services.
//
// With dir set, a volume's data is in dir/ID/data and its description in dir/ID/volume.json.
// The Docker volume is then only a bind mount that can be created again.
type volumes struct {
	engine    *engine
	dir       string
	removeAll func(string) error
	marks     marks

	starting sync.Mutex // held from the check that a volume is unused until its container runs

	mu      sync.Mutex // held during engine calls
	present atomic.Pointer[[]service.VolumeReport]
	deleted atomic.Pointer[[]string]
	sizes   atomic.Pointer[map[retiredCopy]int64]
}

func volumeName(id string) string { return service.DockerPrefix + "volume-" + id }

// scratchPrefix starts the ID of a trial restore's volume. The coordinators never learn of one.
const scratchPrefix = "scratch-"

func (v *volumes) list() []service.VolumeReport {
	if p := v.present.Load(); p != nil {
		return *p
	}
	return nil
}

func (v *volumes) report() (present []service.VolumeReport, deleted []string) {
	sizes := v.sizes.Load()
	for _, r := range v.list() {
		if !strings.HasPrefix(r.ID, scratchPrefix) {
			r.Mark = v.marks.get(r.ID)
			if sizes != nil {
				r.Bytes = (*sizes)[retiredCopy{r.ID, r.Mark.Generation}]
			}
			present = append(present, r)
		}
	}
	if d := v.deleted.Load(); d != nil {
		deleted = *d
	}
	return present, deleted
}

func (v *volumes) refresh(ctx context.Context) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.scan(ctx)
}

func (v *volumes) scan(ctx context.Context) error {
	var all []service.VolumeReport
	if v.dir != "" {
		entries, _ := os.ReadDir(v.dir) // absent before the first volume
		for _, e := range entries {
			var r service.VolumeReport
			if readJSON(filepath.Join(v.dir, e.Name(), "volume.json"), &r) == nil {
				all = append(all, r)
			}
		}
		v.present.Store(&all)
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	ours := v.engine.owned()
	ours.Add("label", labelCluster+"="+v.engine.cluster)
	found, err := v.engine.api.VolumeList(ctx, volume.ListOptions{Filters: ours})
	if err != nil {
		return temporary{fmt.Errorf("cannot list volumes: %w", err)}
	}
	for _, f := range found.Volumes {
		all = append(all, service.VolumeReport{
			ID: f.Labels[labelVolume], Key: service.ParseKey(f.Labels[labelService]), Name: f.Labels[labelName], Tenant: ci.TenantID(f.Labels[labelTenant]),
			Copied: f.Labels[labelCopied] == "true",
		})
	}
	slices.SortFunc(all, func(a, b service.VolumeReport) int { return cmp.Compare(a.ID, b.ID) })
	v.present.Store(&all)
	return nil
}

// ensure creates an instance's missing volumes. It fails for one that must exist,
// which all must once the instance has run.
func (v *volumes) ensure(ctx context.Context, a *service.Assignment, hasRun bool) error {
	if len(a.Volumes) == 0 {
		return nil
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for _, m := range a.Volumes {
		_, err := v.engine.api.VolumeInspect(ctx, volumeName(m.ID))
		if errdefs.IsNotFound(err) {
			err = v.create(ctx, service.VolumeReport{ID: m.ID, Key: a.Key, Name: m.Name, Tenant: a.Tenant}, m.MustExist || hasRun)
		}
		if err != nil {
			return fmt.Errorf("volume %s: %w", m.Name, err)
		}
	}
	return v.scan(ctx)
}

// createCopies creates the volumes that a transfer fills. None may exist.
func (v *volumes) createCopies(ctx context.Context, a *service.Assignment) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout) // the engine would complete a canceled request later
	defer cancel()
	if err := v.scan(ctx); err != nil {
		return err
	}
	for _, m := range a.Volumes {
		if slices.ContainsFunc(v.list(), func(r service.VolumeReport) bool { return r.ID == m.ID }) {
			return errors.New("it was interrupted by a restart of the agent")
		}
		err := v.create(ctx, service.VolumeReport{ID: m.ID, Key: a.Key, Name: m.Name, Tenant: a.Tenant, Copied: true}, false)
		if err != nil {
			return fmt.Errorf("volume %s: %w", m.Name, err)
		}
	}
	return v.scan(ctx)
}

func (v *volumes) create(ctx context.Context, r service.VolumeReport, mustExist bool) error {
	opts := volume.CreateOptions{Name: volumeName(r.ID), Labels: v.engine.labels(r.Key)}
	opts.Labels[labelVolume], opts.Labels[labelName], opts.Labels[labelTenant] = r.ID, r.Name, string(r.Tenant)
	opts.Labels[labelCopied] = strconv.FormatBool(r.Copied)
	const advice = "is missing on this host and will not be replaced by an empty one; restore it, or delete the service's volume to start without its data"
	if v.dir == "" && mustExist {
		return fmt.Errorf("the Docker volume %s %s", opts.Name, advice)
	}
	if v.dir != "" {
		data := filepath.Join(v.path(r.ID), "data")
		if _, err := os.Stat(data); mustExist && errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("the directory %s %s", data, advice)
		}
		if err := os.MkdirAll(data, 0o755); err != nil {
			return err
		}
		if err := atomicfile.WriteJSON(filepath.Join(v.path(r.ID), "volume.json"), r, 0o600); err != nil {
			return err
		}
		opts.DriverOpts = map[string]string{"type": "none", "o": "bind", "device": data}
	}
	_, err := v.engine.api.VolumeCreate(ctx, opts)
	return err
}

func (v *volumes) path(id string) string {
	return filepath.Join(v.dir, "volume-"+filepath.Base(id))
}

// exclusively calls start while no other container uses the instance's volumes or has stranded data for them.
func (v *volumes) exclusively(ctx context.Context, a *service.Assignment, start func() error) error {
	if len(a.Volumes) == 0 {
		return start()
	}
	v.starting.Lock()
	defer v.starting.Unlock()
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for _, m := range a.Volumes {
		if v.marks.get(m.ID).Retired { // the assignment comes from an outdated state
			return temporary{fmt.Errorf("volume %s on this host has been replaced by a newer one", m.Name)}
		}
		mounting := filters.NewArgs(filters.Arg("volume", volumeName(m.ID)))
		users, err := v.engine.api.ContainerList(ctx, container.ListOptions{All: true, Filters: mounting})
		if err != nil {
			return temporary{fmt.Errorf("cannot check whether volume %s is in use: %w", m.Name, err)}
		}
		for _, c := range users {
			if holdsVolumes(&c) && !slices.Contains(c.Names, "/"+containerName(a.ID)) {
				return temporary{fmt.Errorf("waiting for volume %s, which container %s uses", m.Name, strings.TrimPrefix(strings.Join(c.Names, ","), "/"))}
			}
		}
	}
	return start()
}

func holdsVolumes(c *container.Summary) bool {
	if slices.Contains(c.Names, "/"+c.Labels[labelHelper]) && c.Labels[labelWriter] == "" {
		return false
	}
	switch c.State {
	case container.StateCreated:
		return false
	case container.StateExited, container.StateDead, container.StateRemoving:
		return c.Labels[labelInstance] != "" && len(describeStorage(c.Mounts, c.Labels).stranded) > 0
	default:
		return true
	}
}

// delete deletes volumes with their data. The engine refuses while a container uses one.
func (v *volumes) delete(ctx context.Context, ids []string) (problems error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	var deleted []string
	for _, id := range ids {
		err := v.remove(ctx, id)
		if err == nil && v.dir != "" {
			err = v.removeAll(v.path(id))
		}
		if err == nil {
			deleted = append(deleted, id)
			v.marks.forget(id)
		}
		problems = errors.Join(problems, err)
	}
	if len(deleted) > 0 {
		if err := v.scan(ctx); err != nil {
			return errors.Join(problems, err)
		}
	}
	v.deleted.Store(&deleted)
	return problems
}

func (v *volumes) remove(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if err := v.engine.api.VolumeRemove(ctx, volumeName(id), false); err != nil && !errdefs.IsNotFound(err) {
		return fmt.Errorf("cannot remove volume %s: %w", volumeName(id), err)
	}
	return nil
}

// unregister removes the Docker volumes whose data is in dir. The data stays.
func (v *volumes) unregister(ctx context.Context) (err error) {
	if v.dir == "" {
		return nil
	}
	err = v.refresh(ctx)
	for _, r := range v.list() {
		err = errors.Join(err, v.remove(ctx, r.ID))
	}
	return err
}
