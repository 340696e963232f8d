package compose

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// converted lists the keys that a pass of the conversion reads. It reports those of their values that it cannot carry over.
var converted = strings.Fields(`image command entrypoint environment env_file ports expose volumes secrets configs depends_on links
	container_name user working_dir stop_signal stop_grace_period shm_size mem_limit cpus scale profiles restart networks
	build.context build.dockerfile build.dockerfile_inline build.target build.args build.secrets
	healthcheck.test healthcheck.disable healthcheck.interval healthcheck.timeout healthcheck.retries healthcheck.start_period
	deploy.replicas deploy.resources.limits.cpus deploy.resources.limits.memory`)

// refused lists the keys without which a service does not work.
var refused = map[string]string{
	"privileged":                "a service cannot be privileged",
	"devices":                   "a service gets no devices of the host",
	"gpus":                      "a service gets no GPU",
	"network_mode":              "each service has its own network",
	"pid":                       "each service has its own processes",
	"runtime":                   "services run on Docker's default runtime",
	"volumes_from":              "services cannot share volumes",
	"use_api_socket":            "a service cannot use the host's Docker engine",
	"provider":                  "a service must be a container",
	"pre_start":                 "make it a service that others await with service_completed_successfully",
	"build.ssh":                 "a build has no SSH agent; pass a token in build.secrets",
	"build.additional_contexts": "a build has one context",

	"deploy.resources.reservations.devices": "a service gets no devices of the host",
}

var omitted = map[string]string{
	"hostname":    "peers can use this name, but the container has another",
	"extra_hosts": "list an external address in peers, with its url",
	"platform":    "the image is for the host's platform",
	"tmpfs":       "the directory is in the container's own file system",
	"logging":     "`slipway service logs` shows the output",
	"tty":         "a service has no terminal",
	"stdin_open":  "a service has no standard input",
	"cap_add":     "a service has Docker's default capabilities",
}

// checkKeys reports every key of a service that is not converted, also those of later versions of Compose.
func (c *converter) checkKeys(u *unit) {
	if u.NetworkMode == "bridge" {
		u.NetworkMode = ""
	}
	c.walkKeys(u, "", u.settings())
	c.checkEntries(u)
	for _, capability := range u.CapAdd {
		if slices.Contains([]string{"ALL", "NET_ADMIN", "SYS_ADMIN", "SYS_MODULE"}, strings.TrimPrefix(capability, "CAP_")) {
			c.refuse(u, "cap_add", "a service cannot have %s", capability)
		}
	}
	for _, name := range keys(u.Networks) {
		network := u.Networks[name]
		if network != nil && network.Ipv4Address+network.Ipv6Address != "" {
			c.refuse(u, "networks."+name, "a service has no fixed address; call it by name")
		}
	}
}

// entryKeys lists the keys that the conversion reads in the entries of a list or mapping. KEY=VALUE accepts only that value.
var entryKeys = map[string]string{
	"ports":      "target published protocol app_protocol host_ip name mode=ingress",
	"networks":   "aliases ipv4_address ipv6_address",
	"depends_on": "condition required=true",
	"volumes":    "type source target read_only consistency tmpfs image bind.create_host_path bind.selinux volume.nocopy volume.subpath",
	"secrets":    "source target uid gid mode",
	"configs":    "source target uid gid mode",
}

// checkEntries lists the other keys of those entries.
func (c *converter) checkEntries(u *unit) {
	settings := u.settings()
	for _, key := range keys(entryKeys) {
		entries, _ := settings[key].([]any)
		named, _ := settings[key].(map[string]any)
		var unread []string
		for _, entry := range slices.AppendSeq(entries, maps.Values(named)) {
			unread = append(unread, unreadKeys("", entry, strings.Fields(entryKeys[key]))...)
		}
		if len(unread) > 0 {
			slices.Sort(unread)
			c.omit(u, key, "a service file has no setting for %s", strings.Join(slices.Compact(unread), ", "))
		}
	}
}

func unreadKeys(key string, value any, read []string) (unread []string) {
	if value == nil || slices.Contains(read, key) || slices.Contains(read, fmt.Sprintf("%s=%v", key, value)) {
		return nil
	}
	children, mapping := value.(map[string]any)
	if !mapping {
		return []string{key}
	}
	for name, child := range children {
		unread = append(unread, unreadKeys(strings.TrimPrefix(key+"."+name, "."), child, read)...)
	}
	return unread
}

const (
	serviceRestarts = "a service restarts whenever it exits; a task belongs in `before` or `jobs`"
	taskRestarts    = "a task is not retried, and fails the deployment if it fails or exceeds before.timeout, which is 10m"
)

// defaults are the differences between Compose and Slipway that no key of a Compose file shows.
var defaults = []struct {
	key, reason string
	applies     func(*unit) bool
}{
	{"environment", "a container also gets SLIPWAY_*, and PORT if it has a port", func(*unit) bool { return true }},
	{"networks", "a container reaches itself as localhost, and not by its own Compose names", func(u *unit) bool { return u.out.Deploy.Port != 0 }},
	{
		"depends_on", "`slipway up` waits until each dependency is healthy or complete, but pushes deploy the services independently",
		func(u *unit) bool { return len(u.out.DependsOn) > 0 },
	},
	{"healthcheck", "a container that stays unhealthy is restarted", func(u *unit) bool { return !u.task }},
	{"volumes", "volumes start without Compose's data", func(*unit) bool { return true }},
	{
		"deploy", "a new container starts before the old one stops, unless it has volumes or `update: { order: stop-first }`",
		func(u *unit) bool { return !u.task && len(u.out.Deploy.Volumes) == 0 },
	},
	{"restart", serviceRestarts, func(u *unit) bool { return !u.task && u.Restart == "" }},
	{"restart", taskRestarts, func(u *unit) bool { return u.task || u.before != nil }},
}

func (c *converter) listDefaults() {
	for _, d := range defaults {
		if slices.ContainsFunc(c.others(nil), d.applies) {
			c.result.Omitted = append(c.result.Omitted, Omission{c.position("services"), "services.*." + d.key, d.reason})
		}
	}
}

// settings returns the keys that a service sets.
func (u *unit) settings() map[string]any {
	var tree map[string]any
	text, _ := json.Marshal(u.ServiceConfig) // plain data
	_ = json.Unmarshal(text, &tree)
	return tree
}

func (c *converter) walkKeys(u *unit, prefix string, tree map[string]any) {
	for _, name := range keys(tree) {
		key := prefix + name
		children, mapping := tree[name].(map[string]any)
		section := slices.Contains([]string{"build", "healthcheck"}, key) || strings.HasPrefix(key, "deploy")
		switch {
		case tree[name] == nil || slices.Contains(converted, key):
		case refused[key] != "":
			c.refuse(u, key, "%s", refused[key])
		case mapping && section:
			c.walkKeys(u, key+".", children)
		default:
			c.omit(u, key, "%s", cmp.Or(omitted[key], "a service file has no such setting"))
		}
	}
}

// checkProject reports the settings outside of the active services.
func (c *converter) checkProject() {
	omit := func(section, name, reason string) {
		c.result.Omitted = append(c.result.Omitted, Omission{c.position(section, name), section + "." + name, reason})
	}
	for _, name := range keys(c.model.DisabledServices) {
		omit("services", name, "its profile is not in COMPOSE_PROFILES")
	}
	for _, name := range slices.Concat(keys(c.model.Jobs), keys(c.model.DisabledJobs)) {
		omit("jobs", name, "add it to jobs in a service file")
	}
	for _, name := range keys(c.model.Models) {
		omit("models", name, "a service file has no such setting")
	}
	for _, name := range keys(c.model.Volumes) {
		v := c.model.Volumes[name]
		if bool(v.External) || v.Driver != "" || len(v.DriverOpts)+len(v.Labels) > 0 {
			omit("volumes", name, "its settings do not apply: it becomes an empty volume on the service's host")
		}
	}
	for _, name := range keys(c.model.Networks) {
		n := c.model.Networks[name]
		if bool(n.External) || n.Internal || n.Driver != "" || len(n.DriverOpts)+len(n.Labels)+len(n.Ipam.Config) > 0 {
			omit("networks", name, "its settings do not apply: a service reaches its peers and the internet")
		}
	}
}
