package spec

import (
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/base/scriptshell"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const maxContainerPath = 1024

var (
	containerFileKeys = keySet{what: "a file of a container", known: words(`secret`)}

	// secretReference matches ${{ secrets.NAME }} or ${{ urlencode(secrets.NAME) }} at the start of a text.
	secretReference = regexp.MustCompile(`^\$\{\{\s*(?:secrets\.([^\s{}()]+)|urlencode\(\s*secrets\.([^\s{}()]+)\s*\))\s*\}\}`)

	// managedPaths are mounted when a container starts, and would hide a file.
	managedPaths = words(`/proc /sys /dev /.slipway /etc/hosts /etc/hostname /etc/resolv.conf /sbin/docker-init`)
)

// container reads the keys args, workdir and files.
func (r processReader) container(key string, n *yaml.Node, c *service.Config) {
	switch key {
	case "args":
		c.Args = r.args(n)
	case "workdir":
		c.Workdir, _ = r.containerPath(n, key)
	case "files":
		c.Files = r.containerFiles(n, c.Files)
	}
}

// args reads a list, or a string of words. No shell is involved.
func (r processReader) args(n *yaml.Node) (args []string) {
	if n.Kind == yaml.SequenceNode {
		for _, item := range oneOrMore(n) {
			arg, _ := r.untemplated(item, "args")
			args = append(args, arg)
		}
		return args
	}
	if !plainCommand.MatchString(strings.TrimSpace(n.Value)) {
		r.errorf(n, codeValue, "write a list, or use command", "args has shell syntax, but no shell reads it")
		return nil
	}
	line, _ := r.text(n, "args")
	for _, word := range commandWord.FindAllString(line, -1) {
		args = append(args, quotedPart.ReplaceAllStringFunc(word, func(q string) string { return q[1 : len(q)-1] }))
	}
	return args
}

func (r processReader) containerPath(n *yaml.Node, what string) (string, bool) {
	text, ok := r.brief(n, what, maxContainerPath)
	if ok && (!path.IsAbs(text) || strings.ContainsFunc(text, unicode.IsControl)) {
		r.errorf(n, codeValue, "", "%s: %q is not an absolute path", what, short(text))
		ok = false
	}
	if !ok {
		return "", false
	}
	return path.Clean(text), true
}

func isBelow(file, dir string) bool { return strings.HasPrefix(file+"/", dir+"/") }

// containerFiles merges PATH: SOURCE and PATH: { secret: NAME } over the inherited files. An empty mapping drops those.
func (r processReader) containerFiles(n *yaml.Node, inherited []service.ContainerFile) []service.ContainerFile {
	m := r.pairs(n, "files")
	if m == nil || len(m.list) == 0 {
		return nil
	}
	if len(m.list) > service.MaxContainerFiles {
		r.errorf(n, codeLimit, "", "files has more than %d entries", service.MaxContainerFiles)
		return nil
	}
	var own []service.ContainerFile
	files := slices.Clone(inherited)
	for _, text := range m.list {
		key := m.keys[text]
		at, ok := r.containerPath(key, "files")
		overlaps := func(f service.ContainerFile) bool { return isBelow(at, f.Path) || isBelow(f.Path, at) }
		switch {
		case !ok:
		case at == "/" || strings.HasSuffix(text, "/"):
			r.errorf(key, codeValue, "add the name of the file", "files: %s is a directory", short(text))
		case slices.ContainsFunc(managedPaths, func(dir string) bool { return isBelow(at, dir) }):
			r.errorf(key, codeValue, "", "files: the container engine manages %s", short(at))
		case slices.ContainsFunc(own, overlaps):
			r.errorf(key, codeDuplicate, "", "files: %s conflicts with another entry", short(at))
		default:
			files = slices.DeleteFunc(files, overlaps)
			own = append(own, r.containerFile(at, m.vals[text]))
		}
	}
	files = append(files, own...)
	slices.SortFunc(files, func(a, b service.ContainerFile) int { return strings.Compare(a.Path, b.Path) })
	return files
}

func (r processReader) containerFile(at string, n *yaml.Node) service.ContainerFile {
	f := service.ContainerFile{Path: at}
	if n.Kind == yaml.MappingNode {
		if m := r.mapping(n, containerFileKeys); m.has("secret") {
			f.Secret, _ = r.secretName(m.at("secret"), "secret")
		} else if len(n.Content) == 0 {
			r.errorf(n, codeMissing, "write a path in the repository, or { secret: NAME }", "files: %s has no source", short(at))
		}
		return f
	}
	text, ok := r.brief(n, "the source of "+short(at), maxContainerPath)
	f.Source = path.Clean(text)
	if ok && (path.IsAbs(text) || isBelow(f.Source, "..") || f.Source == "." || strings.ContainsFunc(text, unicode.IsControl)) {
		r.errorf(n, codeValue, "as in deploy/app.toml", "files: %q is not a file below the directory that holds .slipway", short(text))
	}
	return f
}

// checkContainer refuses the contradictions among the keys of one container.
func (r processReader) checkContainer(d *draft, volumes []service.Mount) {
	c := &d.Config
	_, isLine := scriptshell.Line(c.Command)
	if len(c.Args) > 0 && isLine {
		r.errorf(d.blame("args", "command"), codeValue, "add them to command", "args cannot follow a command that has shell syntax")
	}
	for _, f := range c.Files {
		for _, m := range volumes {
			if isBelow(f.Path, m.Path) || isBelow(m.Path, f.Path) {
				r.errorf(d.blame("files", "volumes"), codeValue, "choose a path outside "+short(m.Path),
					"files: %s would overwrite data on volume %s", short(f.Path), m.Name)
			}
		}
	}
	names := (&service.Config{Secrets: c.Secrets, Composed: c.Composed, Files: c.Files}).SecretNames()
	if len(names) > maxCredentials && len(c.Secrets) <= maxCredentials {
		r.errorf(d.blame("env", "files", "secrets"), codeLimit, "", "env, files and secrets use more than %d secrets", maxCredentials)
	}
}

// variable reads a value of env, which can have secrets inside.
func (r processReader) variable(key, n *yaml.Node, name string, d *draft) {
	text, ok := r.version(n, name)
	if !ok {
		return
	}
	value, bad := splitSecrets(text)
	if bad >= 0 {
		r.useError(use{node: n}, bad, codeTemplate, "write ${{ secrets.NAME }}, or set the value for each environment",
			"%s is not templated, except for secrets", name)
		return
	}
	r.claimVariable(key, name, d)
	switch {
	case !slices.ContainsFunc(value, func(p service.Part) bool { return p.Secret != "" }):
		d.Config.Env[name] = text
	default:
		composed := map[string]service.Value{name: value}
		maps.Copy(composed, d.Config.Composed)
		d.Config.Composed = composed
	}
}

// splitSecrets splits a value into text and secrets. bad is the offset of any other expression, or -1.
func splitSecrets(text string) (value service.Value, bad int) {
	for rest := text; rest != ""; {
		i := strings.Index(rest, "${{")
		if i < 0 {
			return append(value, service.Part{Text: rest}), -1
		}
		m := secretReference.FindStringSubmatch(rest[i:])
		if m == nil || ci.CheckSecretName(m[1]+m[2]) != nil {
			return nil, len(text) - len(rest) + i
		}
		if i > 0 {
			value = append(value, service.Part{Text: rest[:i]})
		}
		value, rest = append(value, service.Part{Secret: m[1] + m[2], URLEncode: m[2] != ""}), rest[i+len(m[0]):]
	}
	return value, -1
}

// withoutVariable returns a copy without a variable, because environments share the inherited map.
func withoutVariable(composed map[string]service.Value, name string) map[string]service.Value {
	if composed[name] == nil {
		return composed
	}
	if len(composed) == 1 {
		return nil
	}
	composed = maps.Clone(composed)
	delete(composed, name)
	return composed
}
