package spec

import (
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/base/scriptshell"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

var (
	deployKeys = keySet{
		what: "deploy",
		known: words(`workflow command args workdir files before user env secrets registry_auth volumes temporary resources shm replicas spread
			autoscale access_log health update stop port protocol public hosts tls public_port`),
		hints: map[string]string{
			"image": imageHint, "environment": "did you mean env?", "healthcheck": "did you mean health?", "health_check": "did you mean health?",
			"release_command": "did you mean before?", "instances": "did you mean replicas?", "expose": "did you mean port?",
			"ports": "a service has one port, as in port: 8080", "domains": "did you mean hosts?", "run": "did you mean command?",
			"cpu": "it belongs in deploy.resources", "memory": "it belongs in deploy.resources", "canary": "it belongs in update",
			"shm_size": "did you mean shm?", "working_dir": "did you mean workdir?", "entrypoint": "did you mean command?",
		},
	}
	limitKeys  = keySet{what: "the resources of a service", known: words(`cpu memory`)}
	beforeKeys = keySet{what: "before", known: words(`command args user volumes timeout`)}
	updateKeys = keySet{
		what: "update", known: words(`order max_parallel canary canary_wait max_error_rate if_unknown`),
		hints: map[string]string{"parallelism": "did you mean max_parallel?"},
	}
	stopKeys  = keySet{what: "stop", known: words(`drain signal grace`)}
	mountKeys = keySet{
		what: "a volume", known: words(`name path backup`),
		hints: map[string]string{"source": "did you mean name?", "target": "did you mean path?"},
	}
)

// config reads the keys of deploy over a draft. Mappings merge key by key; lists replace.
func (r *serviceReader) config(m *mapping, d *draft) {
	if m == nil {
		return
	}
	c := &d.Config
	for _, key := range m.list {
		if !slices.Contains(deployKeys.known, key) {
			continue
		}
		v, errors := m.vals[key], r.errors
		if first := d.set[key]; d.own(key) {
			r.errorf(m.keys[key], codeDuplicate, "", "%s is already set in line %d", key, first.node.Line)
		}
		d.mark(key, m.keys[key])
		switch key {
		case "workflow":
			c.Workflow = r.workflowName(v)
		case "command":
			c.Command = r.commandLine(v, key)
		case "args", "workdir", "files":
			processReader{r}.container(key, v, c)
		case "before":
			r.before(v, d)
		case "user":
			c.User, _ = r.brief(v, key, MaxName)
		case "env":
			r.serviceEnv(v, d)
		case "secrets":
			r.serviceSecrets(v, d)
		case "registry_auth":
			c.Registry = merged(r.parser, v, key, c.Registry, r.texts(v, key, r.secretName), func(name string) string { return name })
		case "volumes":
			c.Volumes = r.volumes(v)
			r.data().volumeBackups(v, d)
		case "temporary":
			c.Temporary = r.data().temporary(v)
		case "resources":
			r.limits(r.mapping(v, limitKeys), &c.Resources)
		case "shm":
			c.Shm = r.shm(v)
		case "replicas":
			c.Replicas, _ = r.integer(v, key, 0, service.MaxReplicas)
		case "autoscale":
			r.autoscale(v, &c.Autoscale)
		case "access_log":
			c.AccessLog, _ = r.boolean(v, key)
		case "spread":
			spread, _ := r.oneOf(v, key, string(service.SpreadZone), string(service.SpreadHost))
			c.Spread = service.Spread(spread)
		case "health":
			r.health(v, d)
		case "update":
			r.update(r.mapping(v, updateKeys), d)
		case "stop":
			r.stop(r.mapping(v, stopKeys), &c.Stop)
		default:
			r.listener(key, v, c)
		}
		if r.errors > errors {
			d.invalid[key] = true
		}
	}
}

var (
	// plainCommand matches a command line that means the same with and without a shell.
	plainCommand = regexp.MustCompile("^(?:[^'\"\\\\$`|&;<>()*?\\[~#\n]|'[^']*'|\"[^\"\\\\$`]*\")*$")
	commandWord  = regexp.MustCompile(`(?:[^\s'"]|'[^']*'|"[^"]*")+`)
	quotedPart   = regexp.MustCompile(`'[^']*'|"[^"]*"`)
	// needsShell matches a variable assignment or exec at the start of a command line.
	needsShell = regexp.MustCompile(`^(?:\w+=|exec\s)`)
	// shellQuotes matches a command line whose quotes are all closed.
	shellQuotes = regexp.MustCompile(`(?s)^(?:[^'"\\]|\\.|'[^']*'|"(?:[^"\\]|\\.)*")*$`)
)

// commandLine reads a command, and warns of the failures that it hides.
func (r *serviceReader) commandLine(n *yaml.Node, what string) []string {
	return r.commandFor(scriptRole{}, n, what)
}

// commandFor is commandLine for a command whose result has a special meaning.
func (r *serviceReader) commandFor(role scriptRole, n *yaml.Node, what string) []string {
	args := r.commandWords(role, n, what)
	r.lintCommand(n, what, args, role)
	return args
}

// commandWords reads a list of arguments, or a string. A string is split into words, so that
// it works in an image without a shell. One that uses shell syntax runs in the default shell.
func (r *serviceReader) commandWords(role scriptRole, n *yaml.Node, what string) (args []string) {
	if n.Kind == yaml.SequenceNode {
		for i, item := range oneOrMore(n) {
			arg, ok := r.untemplated(item, what)
			if ok && i == 0 && (arg == "" || len(n.Content) == 1 && strings.Contains(arg, " ")) {
				r.errorf(item, codeValue, "write one item for each argument, or the whole command as a string", "%s: %q is not the name of a program", what, short(arg))
			}
			args = append(args, arg)
		}
		return args
	}
	line, ok := r.text(n, what)
	if line = strings.TrimSpace(line); !ok {
		return nil
	}
	if strings.Contains(quotedPart.ReplaceAllString(line, ""), "\u00a0") {
		r.errorf(n, codeEncoding, "replace it with a space, or quote it", "%s has a no-break space, U+00A0", what)
	}
	if !shellQuotes.MatchString(line) && !strings.ContainsAny(line, "#\n") { // a comment or here-document can hold a lone quote
		r.errorf(n, codeValue, "", "%s has a quote that is never closed", what)
	}
	if !plainCommand.MatchString(line) || needsShell.MatchString(line) {
		if role.probe {
			return scriptshell.ForProbe(line)
		}
		return scriptshell.ForLine(line, hasPipe(line))
	}
	for _, word := range commandWord.FindAllString(line, -1) {
		args = append(args, quotedPart.ReplaceAllStringFunc(word, func(q string) string { return q[1 : len(q)-1] }))
	}
	return args
}

// untemplated reads text that may be empty.
func (r *serviceReader) untemplated(n *yaml.Node, what string) (string, bool) {
	s, ok := r.version(n, what)
	if i := strings.Index(s, "${{"); i >= 0 {
		r.useError(use{node: n}, i, codeTemplate, "use secrets, or set the value for each environment", "%s is not templated", what)
		return "", false
	}
	return s, ok
}

// isNone reports whether a value turns a feature off.
func isNone(n *yaml.Node) bool {
	return n.Kind == yaml.ScalarNode && (strings.EqualFold(n.Value, "none") || n.ShortTag() == "!!bool" && strings.EqualFold(n.Value, "false"))
}

// wait reads a duration of at least least into to.
func (r *serviceReader) wait(m *mapping, key string, least time.Duration, to *time.Duration) {
	v := m.at(key)
	if v == nil {
		return
	}
	if d, ok := r.duration(v, key); ok && d < least {
		r.errorf(v, codeValue, "", "%s must be at least %s", key, least)
	} else if ok {
		*to = d
	}
}

func (r *serviceReader) before(n *yaml.Node, d *draft) {
	c := &d.Config
	u := &c.Update
	if isNone(n) {
		c.Before = nil
		u.BeforeArgs = false
		u.BeforeUser = ""
		u.BeforeVolumes = false
		return
	}
	if n.Kind != yaml.MappingNode {
		c.Before = r.commandLine(n, "before")
		u.BeforeArgs = false
		return
	}
	m := r.mapping(n, beforeKeys)
	command := m.at("command")
	args := m.at("args")
	switch {
	case command != nil && args != nil:
		r.errorf(args, codeValue, "append the arguments to command", "before cannot have both command and args")
	case command != nil:
		c.Before = r.commandLine(command, "before")
		u.BeforeArgs = false
	case args != nil:
		c.Before = processReader{r}.args(args)
		u.BeforeArgs = true
	case !c.HasBefore() && m.keys["command"] == nil:
		r.errorf(n, codeMissing, "", "before has no command")
	}
	if v := m.at("user"); v != nil {
		u.BeforeUser, _ = r.brief(v, "user", MaxName)
	}
	if v := m.at("volumes"); v != nil {
		u.BeforeVolumes, _ = r.boolean(v, "volumes")
		d.mark("before.volumes", v)
	}
	r.wait(m, "timeout", time.Second, &u.BeforeTimeout)
}

// claimVariable lets a variable replace one of deploy, whether that is in env or in secrets.
func (r *serviceReader) claimVariable(n *yaml.Node, name string, d *draft) {
	if d.own("$" + name) {
		r.errorf(n, codeDuplicate, "keep one of them", "the variable %s is set more than once in env and secrets", short(name))
	}
	d.mark("$"+name, n)
	delete(d.Config.Env, name)
	delete(d.Config.Secrets, name)
	d.Config.Composed = withoutVariable(d.Config.Composed, name)
}

func (r *serviceReader) serviceEnv(n *yaml.Node, d *draft) {
	m := r.variables(n)
	if m == nil {
		return
	}
	for _, name := range m.list {
		key, v := m.keys[name], m.vals[name]
		if !r.serviceVariable(key, name) {
			continue
		}
		if isNull(v) {
			r.errorf(key, codeType, `write "" for an empty one`, "the variable %s has no value", name)
		} else {
			processReader{r}.variable(key, v, name, d)
		}
	}
}

func (r *serviceReader) serviceSecrets(n *yaml.Node, d *draft) {
	refs := r.secrets(n)
	if len(refs) == 0 {
		clear(d.Config.Secrets)
	}
	for _, ref := range refs {
		if ref.File {
			r.errorf(n, codeValue, "use files: { /PATH: { secret: NAME } }", "secret %s: a service receives its secrets as variables", ref.Name)
		}
		r.claimVariable(n, ref.Env, d)
		d.Config.Secrets[ref.Env] = ref.Name
	}
	if len(d.Config.Secrets) > maxCredentials {
		r.errorf(n, codeLimit, "", "secrets has more than %d entries", maxCredentials)
	}
}

func (r *serviceReader) limits(m *mapping, res *ci.Resources) {
	const minMemory = 6 << 20 // Docker refuses less
	if v := m.at("cpu"); v != nil {
		res.MilliCPU, _ = r.cpu(v, "cpu")
	}
	if v := m.at("memory"); v != nil {
		var ok bool
		if res.Memory, ok = r.size(v, "memory"); ok && res.Memory < minMemory {
			r.errorf(v, codeValue, "give it a unit, as in 256Mi", "memory must be at least 6Mi")
		}
	}
}

func (r *serviceReader) shm(n *yaml.Node) int64 {
	size, ok := r.size(n, "shm")
	if ok && size < 1<<20 {
		r.errorf(n, codeValue, "give it a unit, as in 256Mi", "shm must be at least 1Mi")
	}
	return size
}

// volumes reads NAME:/PATH, { name, path } or { NAME: /PATH }, alone or in a list.
func (r *serviceReader) volumes(n *yaml.Node) (mounts []service.Mount) {
	const maxVolumes, form = 20, "as in data:/var/lib/data"
	add := func(name, dir *yaml.Node) {
		if strings.ContainsAny(name.Value, "/~$") || strings.HasPrefix(name.Value, ".") {
			r.errorf(name, codeValue, "use a named volume, "+form, "a service cannot mount the host path %s", short(name.Value))
			return
		}
		volume, named := r.label(name, "volume")
		at, ok := r.text(dir, "path")
		switch mount := (service.Mount{Name: volume, Path: path.Clean(strings.TrimSpace(at))}); {
		case !ok || !named:
		case strings.Contains(at, ":"):
			r.errorf(dir, codeValue, form, "volume %s: mount options are not supported", volume)
		case !path.IsAbs(mount.Path) || mount.Path == "/" || strings.HasPrefix(mount.Path+"/", "/.slipway/"):
			r.errorf(dir, codeValue, "use an absolute path other than / and /.slipway", "volume %s cannot be mounted at %s", volume, short(at))
		case slices.ContainsFunc(mounts, func(o service.Mount) bool { return o.Name == mount.Name || o.Path == mount.Path }):
			r.errorf(name, codeDuplicate, "", "another volume has the name %s or the path %s", volume, short(at))
		case len(mounts) == maxVolumes:
			r.errorf(n, codeLimit, "", "more than %d volumes", maxVolumes)
		default:
			mounts = append(mounts, mount)
		}
	}
	for _, item := range oneOrMore(n) {
		if item.Kind != yaml.MappingNode {
			if name, dir, ok := strings.Cut(strings.TrimSuffix(item.Value, ":rw"), ":"); ok {
				add(textNode(item, strings.TrimSpace(name)), textNode(item, dir))
			} else {
				r.errorf(item, codeValue, form, "a volume needs a name and a path, not %s", kindName(item))
			}
			continue
		}
		m := r.pairs(item, "volumes")
		if !slices.ContainsFunc(words("name path source target"), m.has) {
			for _, name := range m.list {
				add(m.keys[name], m.vals[name])
			}
		} else if m = r.mapping(item, mountKeys); m.has("name") && m.has("path") {
			add(m.at("name"), m.at("path"))
		} else {
			r.errorf(item, codeMissing, form, "a volume needs a name and a path")
		}
	}
	return mounts
}

func (r *serviceReader) update(m *mapping, d *draft) {
	if m == nil {
		return
	}
	u := &d.Config.Update
	for _, key := range m.list {
		d.mark("update."+key, m.keys[key])
	}
	if v := m.at("order"); v != nil {
		order, _ := r.oneOf(textNode(v, strings.ReplaceAll(v.Value, "_", "-")), "order", "start-first", "stop-first")
		u.StopFirst = order == "stop-first"
	}
	if v := m.at("max_parallel"); v != nil {
		u.MaxParallel, _ = r.integer(v, "max_parallel", 1, service.MaxReplicas)
	}
	if v := m.at("canary"); v != nil {
		u.Canary, _ = r.integer(v, "canary", 0, service.MaxReplicas)
	}
	r.wait(m, "canary_wait", 0, &u.CanaryWait)
	r.errorLimit(m, u)
}

func (r *serviceReader) stop(m *mapping, s *service.Stop) {
	r.wait(m, "drain", 0, &s.Drain)
	r.wait(m, "grace", 0, &s.Grace)
	if v := m.at("signal"); v != nil {
		if word, ok := r.text(v, "signal"); ok {
			known := append(words("SIGWINCH"), signals...) // Apache stops gracefully on SIGWINCH
			if s.Signal = signalName(word); !slices.Contains(known, s.Signal) {
				r.errorf(v, codeValue, r.suggestion(s.Signal, known), "unknown signal %s", short(word))
			}
		}
	}
}
