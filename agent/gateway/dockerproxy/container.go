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

// patchContainer sets what a container must have. The volumes that the engine
// would make for it get labels: as mounts, which carry them; where a mount's short
// form cannot, by being made before.
func (p *Proxy) patchContainer(ctx context.Context, o *object, version string) error {
	host, err := o.object("HostConfig")
	if err != nil {
		return err
	}
	old := host == nil
	if old {
		// Of clients older than HostConfig, some engines take its fields from the
		// top; the two have no field in common.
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
	if err := patchCA(o, host); err != nil {
		return err
	}
	err = p.patchJobContainer(ctx, o, &host, version)
	if err != nil {
		return err
	}
	used := targets{}
	named, nameless, err := p.patchBinds(&host, used)
	if err == nil {
		err = eachMount(&host, func(m *object) error { return p.patchMount(m, used) })
	}
	if err == nil {
		var more []string
		more, err = p.nameless(ctx, *o, host, used, version)
		nameless = append(nameless, more...)
	}
	if err == nil {
		err = p.addMounts(&host, nameless)
	}
	for i := 0; i < len(named) && err == nil; i++ {
		err = p.createVolume(ctx, version, named[i])
	}
	if err == nil && !(old && bytes.Equal(before, host.encode())) {
		o.set("HostConfig", host.encode())
	}
	return err
}

// targets are the folders of a container on which something is mounted.
type targets map[string]bool

func (t targets) add(folder string) { t[path.Clean(folder)] = true }

// addMounts makes nameless volumes into mounts: else they would have no label, and
// outlive a `docker rm` without -v.
func (p *Proxy) addMounts(host *object, folders []string) error {
	if len(folders) == 0 {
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
	mounts, err := list[json.RawMessage](*host, "Mounts")
	if err != nil {
		return err
	}
	for _, folder := range folders {
		m, err := json.Marshal(map[string]any{"Type": "volume", "Target": folder, "VolumeOptions": options})
		if err != nil {
			return err
		}
		mounts = append(mounts, m)
	}
	return host.setAny("Mounts", mounts)
}

// nameless returns the folders where a container gets volumes without a name,
// because it or its image declares them and nothing else is mounted there.
func (p *Proxy) nameless(ctx context.Context, o, host object, used targets, version string) ([]string, error) {
	from, err := list[string](host, "VolumesFrom")
	if err == nil {
		err = p.lentMounts(ctx, version, from, used)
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
	folders := targets{}
	for _, m := range volumes {
		folders.add(m.key)
	}
	image, err := o.text("Image")
	if err != nil {
		return nil, err
	}
	p.images.note(image, "")
	declared, err := p.imageVolumes(ctx, version, image)
	for folder := range declared {
		folders.add(folder)
	}
	maps.DeleteFunc(folders, func(folder string, _ bool) bool { return used[folder] })
	return slices.Sorted(maps.Keys(folders)), err
}

// volume is one that must be there before a container is created.
type volume struct{ name, driver string }

// volumeName is what engines take for a name; others they refuse.
var volumeName = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.-]+$`)

// patchBinds reads mounts of the form source:target[:mode], and takes those out
// that are only a target. It returns the volumes meant by name, and the targets.
func (p *Proxy) patchBinds(host *object, used targets) (named []volume, nameless []string, err error) {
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
			used.add(b)
			nameless = append(nameless, b)
			continue
		}
		folder, _, _ := strings.Cut(target, ":")
		used.add(folder)
		switch {
		case !strings.HasPrefix(target, "/"): // the engine will refuse it
		case path.IsAbs(source):
			b = p.enginePath(source) + ":" + target
		case volumeName.MatchString(source):
			named = append(named, volume{source, driver})
		}
		kept = append(kept, b)
	}
	return named, nameless, host.setAny("Binds", kept)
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

// patchService labels the volumes that a service's containers get. The containers need no
// labels: they go with the service, and would be made anew without. They keep the engine's
// socket, too, since they may run on another node, which has none of the step's.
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

func (p *Proxy) patchMount(m *object, used targets) error {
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
	used.add(target)
	if mapped := p.enginePath(source); kind == "bind" && mapped != source {
		return m.setAny("Source", mapped)
	}
	return p.labelVolume(m)
}

// labelVolume labels the volume that a mount may make.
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

// isSocket tells whether a path is where the engine's socket usually lies.
func (p *Proxy) isSocket(source string) bool {
	if p.cfg.Socket == "" {
		return false
	}
	clean := path.Clean(source)
	return clean == "/var/run/docker.sock" || clean == "/run/docker.sock"
}
