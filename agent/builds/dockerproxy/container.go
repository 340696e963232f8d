package dockerproxy

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
)

// patchContainer applies the attempt's settings to a container create request. name is for namespace.patchContainer.
func (p *Proxy) patchContainer(ctx context.Context, o *object, version, name string) error {
	err := p.patchImage(ctx, o)
	if err != nil {
		return err
	}
	host, err := o.object("HostConfig")
	if err != nil {
		return err
	}
	old := host == nil
	if old {
		// Clients that predate HostConfig send its fields at the top level, where some engines still read them. The
		// two structs share no field.
		host = slices.Clone(*o)
	}
	before := host.encode()
	if p.cfg.CgroupParent != "" {
		if err := host.setAny("CgroupParent", p.cfg.CgroupParent); err != nil {
			return err
		}
	}
	if err := p.patchPorts(&host); err != nil {
		return err
	}
	err = p.chooseFreePorts(ctx, *o, &host, version)
	if err != nil {
		return err
	}
	err = p.patchJobContainer(ctx, o, &host, version)
	if err != nil {
		return err
	}
	err = p.own.patchContainer(ctx, o, &host, name)
	if err != nil {
		return err
	}
	err = p.patchMounts(ctx, *o, &host, version)
	if err != nil {
		return err
	}
	err = p.patchCA(ctx, o, &host, version)
	if err == nil && !(old && bytes.Equal(before, host.encode())) {
		o.set("HostConfig", host.encode())
	}
	return err
}

// patchMounts translates the step's paths, and labels the volumes that the engine would create for the container.
// Mounts carry the labels; binds cannot, so their volumes are created first.
func (p *Proxy) patchMounts(ctx context.Context, o object, host *object, version string) error {
	paths, err := p.stepPaths(ctx)
	if err != nil {
		return err
	}
	plan := &mountPlan{paths: paths, used: targets{}}
	named, anonymous, err := p.patchBinds(host, plan)
	if err != nil {
		return err
	}
	err = eachMount(host, func(m *object) error { return p.patchMount(ctx, m, plan) })
	if err != nil {
		return err
	}
	declared, err := p.anonymousVolumes(ctx, o, *host, plan.used, version)
	if err != nil {
		return err
	}
	for _, dir := range declared {
		plan.used.add(dir)
	}
	for _, b := range slices.Concat(plan.nestedMounts(), plan.linkTargets()) {
		err = p.addNested(host, b)
		if err != nil {
			return err
		}
	}
	err = p.addMounts(host, slices.Concat(anonymous, declared))
	for i := 0; i < len(named) && err == nil; i++ {
		err = p.createVolume(ctx, version, named[i])
	}
	return err
}

// targets is the set of a container's mount points.
type targets map[string]bool

func (t targets) add(dir string) { t[path.Clean(dir)] = true }

// addMounts turns anonymous volumes into labeled mounts. Without labels, they would leak after `docker rm` without
// -v.
func (p *Proxy) addMounts(host *object, dirs []string) error {
	if len(dirs) == 0 {
		return nil
	}
	options := map[string]any{"Labels": p.cfg.Labels}
	driver, err := host.text("VolumeDriver")
	if err != nil {
		return err
	}
	if driver != "" {
		options["DriverConfig"] = map[string]string{"Name": driver}
	}
	for _, dir := range dirs {
		err = appendItem(host, "Mounts", map[string]any{"Type": "volume", "Target": dir, "VolumeOptions": options})
		if err != nil {
			return err
		}
	}
	return nil
}

// anonymousVolumes returns the directories that get anonymous volumes: those that the container or its image declares
// as volumes and where nothing else is mounted.
func (p *Proxy) anonymousVolumes(ctx context.Context, o, host object, used targets, version string) ([]string, error) {
	from, err := list[string](host, "VolumesFrom")
	if err == nil {
		err = p.addInheritedMounts(ctx, version, from, used)
	}
	if err != nil {
		return nil, err
	}
	tmpfs, err := host.object("Tmpfs")
	if err != nil {
		return nil, err
	}
	for _, m := range tmpfs {
		used.add(m.key)
	}
	volumes, err := o.object("Volumes")
	if err != nil {
		return nil, err
	}
	dirs := targets{}
	for _, m := range volumes {
		dirs.add(m.key)
	}
	image, err := o.text("Image")
	if err != nil {
		return nil, err
	}
	p.images.note(image, "")
	declared, err := p.imageVolumes(ctx, version, image)
	for dir := range declared {
		dirs.add(dir)
	}
	maps.DeleteFunc(dirs, func(dir string, _ bool) bool { return used[dir] })
	return slices.Sorted(maps.Keys(dirs)), err
}

// volume is a named volume that must exist before the container is created.
type volume struct{ name, driver string }

// volumeName matches the volume names that the engine accepts.
var volumeName = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.-]+$`)

// patchBinds translates the host paths in binds (source:target[:mode]) and removes binds that have only a target. It
// returns the named volumes and the targets of the removed binds.
func (p *Proxy) patchBinds(host *object, plan *mountPlan) (named []volume, anonymous []string, err error) {
	binds, err := list[string](*host, "Binds")
	if err != nil || binds == nil {
		return nil, nil, err
	}
	driver, err := host.text("VolumeDriver")
	if err != nil {
		return nil, nil, err
	}
	kept := []string{}
	for _, b := range binds {
		source, target, ok := strings.Cut(b, ":")
		if !ok && strings.HasPrefix(b, "/") {
			plan.used.add(b)
			anonymous = append(anonymous, b)
			continue
		}
		dir, options, _ := strings.Cut(target, ":")
		plan.used.add(dir)
		switch {
		case !strings.HasPrefix(target, "/"): // the engine will refuse it
		case path.IsAbs(source):
			plan.addBind(source, dir, options)
			b = p.enginePath(plan.paths, source) + ":" + target
		case volumeName.MatchString(source):
			named = append(named, volume{source, driver})
		}
		kept = append(kept, b)
	}
	return named, anonymous, host.setAny("Binds", kept)
}

// eachMount patches mounts in their long form, which may carry labels.
func eachMount(o *object, patch func(m *object) error) error {
	mounts, err := list[json.RawMessage](*o, "Mounts")
	if err != nil || mounts == nil {
		return err
	}
	for i, raw := range mounts {
		m, _, err := parseObject(raw)
		if err == nil {
			err = patch(&m)
		}
		if err != nil {
			return err
		}
		mounts[i] = m.encode()
	}
	return o.setAny("Mounts", mounts)
}

// patchService labels the volumes of a Swarm service's containers. The containers need no labels: they are removed
// with the service, which would otherwise recreate them. They keep the engine's socket, because they may run on a
// node that lacks the step's socket.
func (p *Proxy) patchService(o *object) error {
	task, err := o.object("TaskTemplate")
	if err != nil {
		return err
	}
	spec, err := task.object("ContainerSpec")
	if err != nil || spec == nil {
		return err
	}
	if err := eachMount(&spec, p.labelVolume); err != nil {
		return err
	}
	task.set("ContainerSpec", spec.encode())
	o.set("TaskTemplate", task.encode())
	return nil
}

func (p *Proxy) patchMount(ctx context.Context, m *object, plan *mountPlan) error {
	kind, err := m.text("Type")
	if err != nil {
		return err
	}
	source, err := m.text("Source")
	if err != nil {
		return err
	}
	target, err := m.text("Target")
	if err != nil {
		return err
	}
	plan.used.add(target)
	if kind == "image" {
		return p.patchImageMount(ctx, m, source)
	}
	if kind != "bind" || !path.IsAbs(source) {
		return p.labelVolume(m)
	}
	readOnly, err := scalar[bool](*m, "ReadOnly")
	if err != nil {
		return err
	}
	options := ""
	if readOnly {
		options = "ro"
	}
	plan.addBind(source, target, options)
	return m.setAny("Source", p.enginePath(plan.paths, source))
}

// labelVolume labels the volume that a mount may create.
func (p *Proxy) labelVolume(m *object) error {
	kind, err := m.text("Type")
	if err != nil || kind != "volume" {
		return err
	}
	options, err := m.object("VolumeOptions")
	if err == nil {
		err = p.label(&options)
	}
	m.set("VolumeOptions", options.encode())
	return err
}

// isSocket reports whether source is a standard path of the Docker socket that Config.Socket should replace.
func (p *Proxy) isSocket(source string) bool {
	if p.cfg.Socket == "" {
		return false
	}
	clean := path.Clean(source)
	return clean == "/var/run/docker.sock" || clean == "/run/docker.sock"
}
