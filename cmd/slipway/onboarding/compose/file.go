package compose

import (
	"path"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/spec"
)

// serviceFile has the keys of a service file that the conversion writes.
type serviceFile struct {
	Service   string              `yaml:"service"`
	Build     buildSection        `yaml:"build"`
	Deploy    deploySection       `yaml:"deploy"`
	DependsOn []string            `yaml:"x-depends-on,omitempty,flow"`
	Peers     []peer              `yaml:"peers,omitempty"`
	Resources map[string]resource `yaml:"resources,omitempty"`
}

type buildSection struct {
	Context    string            `yaml:"context"`
	Dockerfile string            `yaml:"dockerfile,omitempty"`
	Target     string            `yaml:"target,omitempty"`
	Args       map[string]string `yaml:"args,omitempty"`
	Secrets    []string          `yaml:"secrets,omitempty,flow"`
}

type deploySection struct {
	Port       int               `yaml:"port,omitempty"`
	Protocol   string            `yaml:"protocol,omitempty"`
	Public     *bool             `yaml:"public,omitempty"`
	PublicPort int               `yaml:"public_port,omitempty"`
	Command    []string          `yaml:"command,omitempty,flow"`
	Args       []string          `yaml:"args,omitempty,flow"`
	Before     *beforeSection    `yaml:"before,omitempty"`
	User       string            `yaml:"user,omitempty"`
	Workdir    string            `yaml:"workdir,omitempty"`
	Replicas   *int              `yaml:"replicas,omitempty"`
	Env        map[string]string `yaml:"env,omitempty"`
	Secrets    map[string]string `yaml:"secrets,omitempty"`
	Files      map[string]any    `yaml:"files,omitempty"` // a path or a secretFile
	Volumes    []string          `yaml:"volumes,omitempty"`
	Temporary  []string          `yaml:"temporary,omitempty,flow"`
	Health     health            `yaml:"health,omitempty"`
	Shm        string            `yaml:"shm,omitempty"`
	Resources  struct {
		CPU    float32 `yaml:"cpu,omitempty"`
		Memory string  `yaml:"memory,omitempty"`
	} `yaml:"resources,omitempty,flow"`
	Stop struct {
		Signal string `yaml:"signal,omitempty"`
		Grace  string `yaml:"grace,omitempty"`
		Drain  string `yaml:"drain,omitempty"`
	} `yaml:"stop,omitempty,flow"`
}

type beforeSection struct {
	Command []string  `yaml:"command,omitempty,flow"`
	Args    *[]string `yaml:"args,omitempty,flow"` // an empty list runs the image's command
	User    string    `yaml:"user,omitempty"`
	Volumes *bool     `yaml:"volumes,omitempty"`
}

type health struct {
	Command  []string `yaml:"command,omitempty,flow"`
	TCP      *bool    `yaml:"tcp,omitempty"` // it turns off the image's HEALTHCHECK
	Image    bool     `yaml:"image,omitempty"`
	HTTP     string   `yaml:"http,omitempty"`
	Status   string   `yaml:"status,omitempty"`
	Interval string   `yaml:"interval,omitempty"`
	Timeout  string   `yaml:"timeout,omitempty"`
	Deadline string   `yaml:"deadline,omitempty"`
}

type peer struct {
	Name string `yaml:"name"`
	As   string `yaml:"as,omitempty"`
}

type resource struct {
	Type  string `yaml:"type"`
	Image string `yaml:"image"`
}

type secretFile struct {
	Secret string `yaml:"secret"`
}

// Header starts each converted service file.
const Header = "# Converted from Compose by `slipway init`."

// DependsOn returns the services that must be deployed before that of a converted file. Peers cannot say that of a task or a worker.
func DependsOn(text string) []string {
	var file struct {
		DependsOn []string `yaml:"x-depends-on"`
	}
	if strings.HasPrefix(text, Header) {
		_ = yaml.Unmarshal([]byte(text), &file) // the caller has parsed the file
	}
	return file.DependsOn
}

// write adds a service's files to the result, if the service file is valid.
func (c *converter) write(u *unit) {
	body, err := yaml.Dump(u.out, yaml.WithIndent(2), yaml.WithCompactSeqIndent(false), yaml.WithLineWidth(-1))
	if err != nil {
		c.refuse(u, "", "%v", err)
		return
	}
	text := Header + " Check it with `slipway lint`.\n" + string(body)
	_, problems := spec.ParseService([]byte(text), spec.Options{File: path.Join(u.home, spec.ServicePath)})
	for _, problem := range problems.Errors() {
		c.refuse(u, "", "%s", problem.Msg)
	}
	c.result.Files = append(c.result.Files, File{
		Path: c.servicePath(u), Text: text, Service: u.out.Service, Notes: u.notes, Project: u.project, Context: relative(c.Dir, u.context),
	})
	for _, f := range u.extra {
		f.Path = path.Join(relative(c.Dir, u.home), f.Path)
		c.result.Files = append(c.result.Files, f)
	}
}
