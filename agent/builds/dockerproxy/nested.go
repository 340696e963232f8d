package dockerproxy

import (
	"encoding/json"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"
)

// mountPointsDir holds the binds that exist only to make the engine create a mount point.
const mountPointsDir = "/.slipway-mount-points"

// bind is a bind mount. Its options have the syntax of -v.
type bind struct{ source, target, options string }

func (b bind) readOnly() bool { return slices.Contains(strings.Split(b.options, ","), "ro") }

// mountPlan collects the mounts of a create request.
type mountPlan struct {
	paths *Paths
	used  targets
	binds []bind // with the step's paths as sources
}

// addBind records a requested bind.
func (m *mountPlan) addBind(source, target, options string) {
	m.binds = append(m.binds, bind{path.Clean(source), path.Clean(target), options})
}

// reaches returns the path in the container at which parent shows dir. It reports false if dir is not below parent's
// source, or another mount of the container covers it. A bind of / means the host, and reaches nothing of the step.
func (m *mountPlan) reaches(parent bind, dir string) (string, bool) {
	rest, below := strings.CutPrefix(dir, parent.source+"/")
	if !below {
		return "", false
	}
	for name := rest; name != "."; name = path.Dir(name) {
		if m.used[path.Join(parent.target, name)] {
			return "", false
		}
	}
	return path.Join(parent.target, rest), true
}

// nestedMounts returns a bind for each of the step's mounts below a requested bind, where the engine has only the
// mount point.
func (m *mountPlan) nestedMounts() (nested []bind) {
	for _, dir := range slices.Sorted(maps.Keys(m.paths.Mounts)) {
		source := m.paths.Mounts[dir]
		above, inStep := m.paths.translate(path.Dir(dir))
		if path.Join(above, path.Base(dir)) == source {
			continue
		}
		for _, parent := range m.binds {
			target, ok := m.reaches(parent, dir)
			if !ok {
				continue
			}
			nested = append(nested, bind{source, target, parent.options})
			if parent.readOnly() && !inStep {
				// The engine cannot create a mount point in a read-only bind, but it creates a bind's missing source.
				nested = append(nested, bind{dir, path.Join(mountPointsDir, target), "ro"})
			}
		}
	}
	return nested
}

// linkTargets returns the binds through which the step's links below the requested binds resolve in the container.
func (m *mountPlan) linkTargets() (binds []bind) {
	options := map[string]string{}
	for link, dir := range m.paths.Links {
		for _, parent := range m.binds {
			_, ok := m.reaches(parent, link)
			if !ok || m.used[dir] {
				continue
			}
			_, seen := options[dir]
			if !seen || !parent.readOnly() {
				options[dir] = parent.options
			}
		}
	}
	for _, dir := range slices.Sorted(maps.Keys(options)) {
		binds = append(binds, bind{dir, dir, options[dir]})
	}
	return binds
}

// addNested adds a bind that the client has not requested.
func (p *Proxy) addNested(host *object, b bind) error {
	createsMountPoint := strings.HasPrefix(b.target, mountPointsDir+"/")
	if p.cfg.Private == nil || !b.readOnly() || createsMountPoint {
		return b.appendTo(host)
	}
	// In a private engine, a read-only bind of a cache breaks docker cp, whose remount drops the locked flags
	// nodev and nosuid. A volume can keep them.
	driver := mount.Driver{Name: "local", Options: map[string]string{"type": "none", "device": b.source, "o": "bind,ro,nodev,nosuid"}}
	options := mount.VolumeOptions{NoCopy: true, Labels: p.cfg.Labels, DriverConfig: &driver}
	return appendItem(host, "Mounts", mount.Mount{Type: mount.TypeVolume, Target: b.target, VolumeOptions: &options})
}

// appendTo adds the bind to a HostConfig. It prefers the short form, which alone has SELinux options.
func (b bind) appendTo(host *object) error {
	if strings.Contains(b.source+b.target, ":") {
		return appendItem(host, "Mounts", map[string]any{"Type": "bind", "Source": b.source, "Target": b.target, "ReadOnly": b.readOnly()})
	}
	return appendItem(host, "Binds", strings.TrimSuffix(b.source+":"+b.target+":"+b.options, ":"))
}

// appendItem adds an item to a field that is a list.
func appendItem(o *object, field string, item any) error {
	items, err := list[json.RawMessage](*o, field)
	if err != nil {
		return err
	}
	raw, err := json.Marshal(item)
	if err != nil {
		return err
	}
	return o.setAny(field, append(items, raw))
}
