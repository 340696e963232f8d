// Package compose converts a Docker Compose project to service files. Each key is carried over, listed as
// omitted, or refused if the service would not work without it.
package compose

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/slipway-ci/slipway/shared/onboarding/project"
)

// Source is a work tree with a Compose project. Its paths have slashes, and start at Root.
type Source struct {
	Root string
	// Dir holds the Compose file.
	Dir string
	// Files lists what a build receives.
	Files []string
}

// Result is a converted project.
type Result struct {
	// Read names the Compose files.
	Read []string
	// Files are in the order of deployment.
	Files    []File
	Omitted  []Omission
	Warnings []string
	// Secrets has the value of each secret that the files name, or "" if the user must set it.
	Secrets map[string]string
}

// File is a file to write. Its path starts at the Compose file's directory.
type File struct {
	Path, Text string
	// Service is set for a service file.
	Service string
	Notes   []string
	// Project is the source that the service builds, or nil. Context is its directory.
	Project *project.Project
	Context string
}

// Omission is a key that was not carried over.
type Omission struct {
	Position string `json:"position"`
	Key      string `json:"key"`
	Reason   string `json:"reason"`
}

func (o Omission) String() string { return o.Position + ": " + o.Key + ": " + o.Reason }

// General reports whether the omission is a difference between Compose and Slipway, and not a key of the file.
func (o Omission) General() bool { return strings.HasPrefix(o.Key, "services.*.") }

// ErrOnlyDependencies means that the Compose file runs what the project beside it needs during development, but not that project.
var ErrOnlyDependencies = errors.New("it builds no service")

type converter struct {
	Source
	model     *types.Project
	documents []document
	units     []*unit
	variables map[string]string // the interpolated passwords
	passwords map[string]string // the secret's name, by value
	secrets   map[string]string // the value, by the secret's name

	substitutions []substitution
	origins       origins

	result   Result
	refusals []string
	// shared has the volumes and directories whose sharing was reported.
	shared []string
}

// unit is one service of the Compose file.
type unit struct {
	types.ServiceConfig
	env     map[string]string
	private map[string][]span // the parts of env that no tracked file has
	known   knownImage
	home    string           // holds its .slipway
	context string           // of its build, or ""
	project *project.Project // nil without a build
	texts   []string         // its source and mounted files
	calls   map[*unit]*call
	// absorbed means that another service has it as a resource or as its `before` command.
	absorbed bool
	task     bool  // it runs to completion
	before   *unit // the task that it has absorbed

	out    serviceFile
	copies [][2]string // what a generated Dockerfile adds to the image
	extra  []File
	notes  []string
}

// Convert reads the Compose project in a directory. deployable says that the directory is also a service without it.
func Convert(ctx context.Context, source Source, deployable bool) (*Result, error) {
	c := &converter{Source: source, variables: map[string]string{}, passwords: map[string]string{}, secrets: map[string]string{}}
	c.result.Secrets = map[string]string{}
	if err := c.load(ctx); err != nil {
		return nil, err
	}
	if c.onlyDependencies(deployable) {
		return nil, ErrOnlyDependencies
	}
	if len(c.model.Services) == 0 {
		return nil, fmt.Errorf("cannot convert %s: it has no service outside of profiles; COMPOSE_PROFILES selects some", c.result.Read[0])
	}
	for _, name := range c.model.ServiceNames() {
		c.units = append(c.units, c.newUnit(c.model.Services[name]))
	}
	c.checkProject()
	if !slices.ContainsFunc(c.units, func(u *unit) bool { return u.known.data == "" }) {
		c.result.Warnings = append(c.result.Warnings, "the Compose project has only data stores; run `slipway init` in the directory "+
			"of each application too, and list them in its peers")
	}
	c.each(c.checkKeys, c.checkOrigins, c.findCalls, c.findTask)
	c.sortUnits()
	c.each(c.absorbTask, c.absorbDatabase, c.findPasswords)
	c.each(c.place, c.convertPort, c.convertPeers, c.convertEnvironment, c.convertProcess, c.convertMounts, c.convertTask, c.convertBuild)
	c.each(c.warnOfSQLite)
	c.listDefaults()
	usesSource := slices.ContainsFunc(c.units, func(u *unit) bool { return u.Build != nil })
	if deployable && !usesSource {
		c.result.Warnings = append(c.result.Warnings, "the services run published images, so this directory's source is not built; "+
			"to build it, give its service `build: .`, or ignore the Compose file with --no-compose")
	}
	if len(c.refusals) == 0 {
		c.each(c.write)
	}
	if len(c.refusals) > 0 {
		return nil, fmt.Errorf("cannot convert %s:\n  %s\nto leave out a service, give it `profiles: [local]`",
			c.result.Read[0], strings.Join(slices.Compact(c.refusals), "\n  "))
	}
	return &c.result, nil
}

// onlyDependencies reports whether the directory has an application, and the services only support its development.
func (c *converter) onlyDependencies(deployable bool) bool {
	dir := os.DirFS(filepath.Join(c.Root, c.Dir))
	entry := path.Join(c.Dir, project.Hint(dir))
	onlyStores := true
	mounted := false
	for _, s := range c.model.Services {
		mountsSource := slices.ContainsFunc(s.Volumes, func(v types.ServiceVolumeConfig) bool { return within(entry, c.local(v.Source)) })
		application := !isDependency(s.Image) || imageName(s.Image) == c.model.Name
		if s.Build != nil || (application && !mountsSource) {
			return false
		}
		onlyStores = onlyStores && knownImages[imageName(s.Image)].data != ""
		mounted = mounted || mountsSource
	}
	if project.IsRoot(dir) {
		return deployable || onlyStores
	}
	return deployable && !mounted
}

// each runs one pass after another over the services that get a service file.
func (c *converter) each(passes ...func(*unit)) {
	for _, pass := range passes {
		for _, u := range c.units {
			if !u.absorbed {
				pass(u)
			}
		}
	}
}

// others returns the services beside u that get a service file.
func (c *converter) others(u *unit) []*unit {
	return slices.DeleteFunc(slices.Clone(c.units), func(other *unit) bool { return other == u || other.absorbed })
}

func (c *converter) newUnit(config types.ServiceConfig) *unit {
	for _, other := range c.model.ServiceNames() { // a worker often names the image that another service builds
		if config.Build == nil && config.Image == c.model.Services[other].Image {
			config.Build = c.model.Services[other].Build
		}
	}
	u := &unit{ServiceConfig: config, env: map[string]string{}, private: map[string][]span{}, calls: map[*unit]*call{}}
	u.out.Deploy = deploySection{Env: map[string]string{}, Secrets: map[string]string{}, Files: map[string]any{}}
	for _, name := range keys(config.Environment) {
		switch value := config.Environment[name]; {
		case value != nil:
			u.env[name] = *value
			u.private[name] = c.privateSpans(name, *value)
		case sensitiveName(name):
			u.env[name] = placeholder(name)
		default:
			c.omit(u, "environment."+name, "it has no value here")
		}
	}
	if u.Build == nil {
		u.known = knownImages[imageName(u.Image)]
	} else {
		c.inspect(u)
	}
	c.readTexts(u)
	return u
}

// place chooses a service's name, which must be unique in the cluster, and its directory.
func (c *converter) place(u *unit) {
	others := c.others(u)
	short := project.Name(u.Name)
	const maxName = 40
	prefix := project.Name(c.model.Name)
	u.out.Service = project.Name(prefix[:min(len(prefix), max(maxName-1-len(short), 1))] + "-" + short)
	shared := slices.ContainsFunc(others, func(other *unit) bool { return other.context == u.context })
	switch {
	case len(others) == 0 && u.context == c.Dir:
		u.home = c.Dir
		u.out.Service = prefix
	case u.context != "" && u.context != c.Dir && within(u.context, c.Dir) && !shared:
		u.home = u.context
	default:
		u.home = path.Join(c.Dir, "deploy", short)
	}
	for _, other := range others {
		if other.home == u.home || other.out.Service == u.out.Service {
			c.refuse(u, "", "it would get the same name or directory as %s; rename one of them", other.Name)
		}
	}
}

func (c *converter) omission(u *unit, key, format string, args ...any) Omission {
	return Omission{
		Position: c.position(append([]string{"services", u.Name}, strings.Split(key, ".")...)...),
		Key:      strings.TrimSuffix("services."+u.Name+"."+key, "."),
		Reason:   fmt.Sprintf(format, args...),
	}
}

func (c *converter) omit(u *unit, key, format string, args ...any) {
	c.result.Omitted = append(c.result.Omitted, c.omission(u, key, format, args...))
}

func (c *converter) refuse(u *unit, key, format string, args ...any) {
	c.refusals = append(c.refusals, c.omission(u, key, format, args...).String())
}

func (c *converter) warn(u *unit, format string, args ...any) {
	c.result.Warnings = append(c.result.Warnings, u.Name+": "+fmt.Sprintf(format, args...))
}

func (u *unit) note(format string, args ...any) {
	u.notes = append(u.notes, fmt.Sprintf(format, args...))
}

// local returns the path in the work tree of an absolute path, or "" if it is outside.
func (c *converter) local(absolute string) string {
	name, err := filepath.Rel(c.Root, absolute)
	if err != nil || !filepath.IsLocal(name) {
		return ""
	}
	return filepath.ToSlash(name)
}

// filesAt returns the uploaded files at or below a path, which may be "".
func (c *converter) filesAt(name string) []string {
	return slices.DeleteFunc(slices.Clone(c.Files), func(file string) bool { return !within(file, name) })
}

func within(name, dir string) bool { return dir == "." || strings.HasPrefix(name+"/", dir+"/") }

// relative returns the path from a directory to a file. Both start at the same root.
func relative(dir, name string) string {
	result, _ := filepath.Rel(dir, name) // it fails only for different roots
	return filepath.ToSlash(result)
}

func keys[M ~map[string]V, V any](m M) []string { return slices.Sorted(maps.Keys(m)) }
