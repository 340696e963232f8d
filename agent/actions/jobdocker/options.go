package jobdocker

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/go-connections/nat"
	"github.com/docker/go-units"
	"github.com/spf13/pflag"
)

type object = map[string]any

// Container describes a container to create.
type Container struct {
	Name, Image, Platform, Network string
	// Pull is the value of --pull.
	Pull         string
	Aliases, Cmd []string
	// Entrypoint replaces that of the image and of --entrypoint, unless it is empty.
	Entrypoint []string

	fields object // of the engine's request, from options
}

func (c *Container) request() object {
	c.set("Image", c.Image)
	c.set("HostConfig.NetworkMode", cmp.Or(c.Network, "default"))
	if len(c.Cmd) > 0 {
		c.set("Cmd", c.Cmd)
	}
	if len(c.Entrypoint) > 0 {
		c.set("Entrypoint", c.Entrypoint)
	}
	builtIn := slices.Contains([]string{"", "host", "none", "bridge", "default"}, c.Network) || strings.Contains(c.Network, ":")
	if !builtIn {
		c.mapping("NetworkingConfig.EndpointsConfig")[c.Network] = object{"Aliases": c.Aliases}
	}
	return c.fields
}

// mapping returns the object at a dotted path of the request, which it creates if necessary.
func (c *Container) mapping(field string) object {
	if c.fields == nil {
		c.fields = object{}
	}
	at := c.fields
	for name := range strings.FieldsFuncSeq(field, func(r rune) bool { return r == '.' }) {
		next, ok := at[name].(object)
		if !ok {
			next = object{}
			at[name] = next
		}
		at = next
	}
	return at
}

func (c *Container) locate(field string) (parent object, name string) {
	at := strings.LastIndexByte(field, '.') + 1
	return c.mapping(field[:at]), field[at:]
}

func (c *Container) set(field string, value any) {
	parent, name := c.locate(field)
	parent[name] = value
}

func (c *Container) add(field string, value any) {
	parent, name := c.locate(field)
	list, _ := parent[name].([]any)
	parent[name] = append(list, value)
}

// option is a flag of `docker create` that sets one field of the request, or appends to it if the field ends with [].
type option struct {
	field string
	parse func(string) (any, error) // nil for a switch
}

const host = "HostConfig."

var options = map[string]option{
	"add-host":              {host + "ExtraHosts[]", func(s string) (any, error) { return strings.Replace(s, "=", ":", 1), nil }},
	"blkio-weight":          {host + "BlkioWeight", integer},
	"cap-add":               {host + "CapAdd[]", text},
	"cap-drop":              {host + "CapDrop[]", text},
	"cgroup-parent":         {host + "CgroupParent", text},
	"cgroupns":              {host + "CgroupnsMode", text},
	"cpu-period":            {host + "CpuPeriod", integer},
	"cpu-quota":             {host + "CpuQuota", integer},
	"cpu-shares":            {host + "CpuShares", integer},
	"cpus":                  {host + "NanoCpus", nanoCPUs},
	"cpuset-cpus":           {host + "CpusetCpus", text},
	"cpuset-mems":           {host + "CpusetMems", text},
	"device":                {host + "Devices[]", device},
	"device-cgroup-rule":    {host + "DeviceCgroupRules[]", text},
	"dns":                   {host + "Dns[]", text},
	"dns-option":            {host + "DnsOptions[]", text},
	"dns-search":            {host + "DnsSearch[]", text},
	"domainname":            {"Domainname", text},
	"entrypoint":            {"Entrypoint", func(s string) (any, error) { return []string{s}, nil }},
	"env":                   {"Env[]", variable},
	"gpus":                  {host + "DeviceRequests[]", gpus},
	"group-add":             {host + "GroupAdd[]", text},
	"health-cmd":            {"Healthcheck.Test", func(s string) (any, error) { return []string{"CMD-SHELL", s}, nil }},
	"health-interval":       {"Healthcheck.Interval", duration},
	"health-retries":        {"Healthcheck.Retries", integer},
	"health-start-interval": {"Healthcheck.StartInterval", duration},
	"health-start-period":   {"Healthcheck.StartPeriod", duration},
	"health-timeout":        {"Healthcheck.Timeout", duration},
	"hostname":              {"Hostname", text},
	"init":                  {host + "Init", nil},
	"interactive":           {"OpenStdin", nil},
	"ipc":                   {host + "IpcMode", text},
	"link":                  {host + "Links[]", text},
	"log-driver":            {host + "LogConfig.Type", text},
	"mac-address":           {"MacAddress", text},
	"memory":                {host + "Memory", size},
	"memory-reservation":    {host + "MemoryReservation", size},
	"memory-swap":           {host + "MemorySwap", size},
	"memory-swappiness":     {host + "MemorySwappiness", integer},
	"mount":                 {host + "Mounts[]", mount},
	"oom-kill-disable":      {host + "OomKillDisable", nil},
	"oom-score-adj":         {host + "OomScoreAdj", integer},
	"pid":                   {host + "PidMode", text},
	"pids-limit":            {host + "PidsLimit", integer},
	"privileged":            {host + "Privileged", nil},
	"publish-all":           {host + "PublishAllPorts", nil},
	"read-only":             {host + "ReadonlyRootfs", nil},
	"restart":               {host + "RestartPolicy", restartPolicy},
	"rm":                    {host + "AutoRemove", nil},
	"runtime":               {host + "Runtime", text},
	"security-opt":          {host + "SecurityOpt[]", text},
	"shm-size":              {host + "ShmSize", size},
	"stop-signal":           {"StopSignal", text},
	"stop-timeout":          {"StopTimeout", integer},
	"tty":                   {"Tty", nil},
	"ulimit":                {host + "Ulimits[]", func(s string) (any, error) { return units.ParseUlimit(s) }},
	"user":                  {"User", text},
	"userns":                {host + "UsernsMode", text},
	"uts":                   {host + "UTSMode", text},
	"volume-driver":         {host + "VolumeDriver", text},
	"volumes-from":          {host + "VolumesFrom[]", text},
	"workdir":               {"WorkingDir", text},
}

// pairOptions are the flags that add a key and a value to a mapping.
var pairOptions = map[string]struct{ field, separator string }{
	"annotation": {host + "Annotations", "="}, "label": {"Labels", "="}, "log-opt": {host + "LogConfig.Config", "="},
	"storage-opt": {host + "StorageOpt", "="}, "sysctl": {host + "Sysctls", "="}, "tmpfs": {host + "Tmpfs", ":"},
}

var shorthands = map[string]string{
	"cpu-shares": "c", "env": "e", "hostname": "h", "interactive": "i", "label": "l", "memory": "m", "publish-all": "P", "tty": "t",
	"user": "u", "workdir": "w",
}

func (o option) apply(c *Container, argument string) error {
	parse := o.parse
	if parse == nil {
		parse = boolean
	}
	value, err := parse(argument)
	if field, isList := strings.CutSuffix(o.field, "[]"); isList {
		c.add(field, value)
	} else {
		c.set(field, value)
	}
	return err
}

// ApplyOptions reads flags of `docker create`. An unknown flag is an error.
func (c *Container) ApplyOptions(args []string) error {
	flags := pflag.NewFlagSet("options", pflag.ContinueOnError)
	flags.SetOutput(io.Discard)
	for name, o := range options {
		define := flags.FuncP
		if o.parse == nil {
			define = flags.BoolFuncP
		}
		define(name, shorthands[name], "", func(s string) error { return o.apply(c, s) })
	}
	for name, o := range pairOptions {
		flags.FuncP(name, shorthands[name], "", func(s string) error {
			key, value, _ := strings.Cut(s, o.separator)
			c.mapping(o.field)[key] = value
			return nil
		})
	}
	for name, field := range map[string]*string{"name": &c.Name, "net": &c.Network, "network": &c.Network, "platform": &c.Platform, "pull": &c.Pull} {
		flags.StringVar(field, name, *field, "")
	}
	flags.FuncP("publish", "p", "", func(s string) error { return c.addPorts(s, true) })
	flags.Func("expose", "", func(s string) error { return c.addPorts(s, false) })
	volumes := flags.StringArrayP("volume", "v", nil, "")
	aliases := flags.StringArray("network-alias", nil, "")
	noHealthCheck := flags.Bool("no-healthcheck", false, "")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if flags.NArg() > 0 {
		return fmt.Errorf("%q is not a flag; put a value with spaces in double quotes", flags.Arg(0))
	}
	c.Aliases = append(c.Aliases, *aliases...)
	if *noHealthCheck {
		c.set("Healthcheck.Test", []string{"NONE"})
	}
	c.addVolumes(*volumes)
	return nil
}

// addVolumes keeps the last volume for each target, because many workflows mount the Docker socket again.
func (c *Container) addVolumes(volumes []string) {
	mounted := map[string]bool{}
	for _, volume := range slices.Backward(volumes) {
		parts := strings.Split(volume, ":")
		if len(parts) == 1 {
			c.mapping("Volumes")[volume] = object{}
		} else if !mounted[parts[1]] {
			mounted[parts[1]] = true
			c.add(host+"Binds", volume)
		}
	}
}

func (c *Container) addPorts(ports string, publish bool) error {
	mappings, err := nat.ParsePortSpec(ports)
	for _, m := range mappings {
		c.mapping("ExposedPorts")[string(m.Port)] = object{}
		if publish {
			c.add(host+"PortBindings."+string(m.Port), m.Binding)
		}
	}
	return err
}

func text(s string) (any, error)     { return s, nil }
func boolean(s string) (any, error)  { return strconv.ParseBool(s) }
func integer(s string) (any, error)  { return strconv.Atoi(s) }
func duration(s string) (any, error) { return time.ParseDuration(s) }

func size(s string) (any, error) {
	if s == "-1" {
		return -1, nil
	}
	return units.RAMInBytes(s)
}

func nanoCPUs(s string) (any, error) {
	cpus, err := strconv.ParseFloat(s, 64)
	return int64(math.Round(cpus * 1e9)), err
}

// variable gives a bare name the runner's own value.
func variable(s string) (any, error) {
	if value, ok := os.LookupEnv(s); ok {
		return s + "=" + value, nil
	}
	return s, nil
}

func restartPolicy(s string) (any, error) {
	name, retries, _ := strings.Cut(s, ":")
	count, err := strconv.Atoi(cmp.Or(retries, "0"))
	return object{"Name": name, "MaximumRetryCount": count}, err
}

func device(s string) (any, error) {
	parts := strings.Split(s, ":")
	d := object{"PathOnHost": parts[0], "PathInContainer": parts[0], "CgroupPermissions": "rwm"}
	for _, part := range parts[1:] {
		if strings.HasPrefix(part, "/") {
			d["PathInContainer"] = part
		} else {
			d["CgroupPermissions"] = part
		}
	}
	return d, nil
}

func gpus(s string) (_ any, err error) {
	request := object{"Capabilities": [][]string{{"gpu"}}}
	s = strings.TrimPrefix(strings.Trim(s, `"`), "count=")
	ids, byID := strings.CutPrefix(s, "device=")
	switch {
	case byID:
		request["DeviceIDs"] = strings.Split(ids, ",")
	case s == "all":
		request["Count"] = -1
	default:
		request["Count"], err = strconv.Atoi(s)
	}
	return request, err
}

var mountKeys = map[string]option{
	"type": {"Type", text}, "source": {"Source", text}, "src": {"Source", text},
	"target": {"Target", text}, "destination": {"Target", text}, "dst": {"Target", text},
	"readonly": {"ReadOnly", nil}, "ro": {"ReadOnly", nil}, "consistency": {"Consistency", text},
	"bind-propagation": {"BindOptions.Propagation", text},
	"volume-nocopy":    {"VolumeOptions.NoCopy", nil}, "volume-subpath": {"VolumeOptions.Subpath", text},
	"tmpfs-size": {"TmpfsOptions.SizeBytes", size},
	"tmpfs-mode": {"TmpfsOptions.Mode", func(s string) (any, error) { return strconv.ParseUint(s, 8, 32) }},
}

func mount(s string) (any, error) {
	m := &Container{fields: object{"Type": "volume"}}
	for pair := range strings.SplitSeq(s, ",") {
		key, value, hasValue := strings.Cut(pair, "=")
		o, known := mountKeys[key]
		if !known {
			return nil, fmt.Errorf("the key %s is not supported", key)
		}
		if !hasValue {
			value = "true"
		}
		if err := o.apply(m, value); err != nil {
			return nil, err
		}
	}
	return m.fields, nil
}
