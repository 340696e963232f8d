package compose

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/sirupsen/logrus"
	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/onboarding/project"
)

// Find returns the name of a directory's Compose file, or "".
func Find(dir string) string {
	for _, name := range cli.DefaultFileNames {
		if _, err := os.Stat(filepath.Join(dir, name)); err == nil {
			return name
		}
	}
	return ""
}

var (
	interpolation  = regexp.MustCompile(`\$\$|\$\{?([A-Za-z_]\w*)(:?[-+])?`)
	badIndentation = regexp.MustCompile(`(?m)^ *[\t\x{a0}]|^ *(-|[\w.-]+:)\x{a0}`)
	bareReturn     = regexp.MustCompile(`\r[^\r\n]`)
	errorKey       = regexp.MustCompile(`\bservices\.([\w.-]+)(?: additional properties '([^']+)')?`)
)

// load reads the files that `docker compose` would read.
func (c *converter) load(ctx context.Context) error {
	// compose-go logs its warnings globally. The conversion reports those that matter.
	defer logrus.SetOutput(logrus.StandardLogger().Out)
	logrus.SetOutput(io.Discard)

	dir := filepath.Join(c.Root, c.Dir)
	configure := func(o *loader.Options) {
		if o.Interpolate != nil { // it is nil while the loader only locates the files
			o.Interpolate.Substitute = c.substitute
		}
		if _, explicit := o.GetProjectName(); !explicit {
			o.SetProjectName(project.Name(filepath.Base(dir)), false)
		}
	}
	options, err := cli.NewProjectOptions(nil, cli.WithWorkingDirectory(dir), cli.WithOsEnv, cli.WithEnvFiles(), cli.WithDotEnv,
		cli.WithConfigFileEnv, cli.WithDefaultConfigPath, cli.WithDefaultProfiles(), cli.WithLoadOptions(configure))
	if err != nil {
		return fmt.Errorf("cannot read %s: %w", Find(dir), err)
	}
	hint := ""
	for _, file := range options.ConfigPaths {
		text, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		doc := document{name: filepath.Base(file)}
		_ = yaml.Unmarshal(text, &doc.root) // the loader reports syntax errors
		hint = cmp.Or(hint, indentationHint(doc.name, text))
		c.documents = append(c.documents, doc)
		c.result.Read = append(c.result.Read, doc.name)
	}
	c.model, err = options.LoadProject(ctx)
	if err == nil {
		// The loader visits maps in random order, and `slipway up` must arrive at the same names of secrets.
		slices.SortFunc(c.substitutions, func(a, b substitution) int { return strings.Compare(a.template, b.template) })
		slices.Sort(c.result.Warnings)
		c.result.Warnings = slices.Compact(c.result.Warnings)
		c.findOrigins()
		return c.checkLineEnds(options.EnvFiles)
	}
	at := Find(dir)
	if m := errorKey.FindStringSubmatch(err.Error()); m != nil {
		at = c.position(append(strings.Split("services."+m[1], "."), m[2])...)
	}
	if errors.Is(err, os.ErrNotExist) {
		hint = "\nhint: create the file as for `docker compose up`; projects often have an example to copy"
	}
	return fmt.Errorf("cannot read %s: %s%s", at, strings.ReplaceAll(err.Error(), dir+string(filepath.Separator), ""), hint)
}

// indentationHint names the first line with white space that YAML does not accept, or returns "".
func indentationHint(name string, text []byte) string {
	at := badIndentation.FindIndex(text)
	if at == nil {
		return ""
	}
	line := 1 + bytes.Count(text[:at[0]], []byte("\n"))
	return fmt.Sprintf("\nhint: %s:%d has a tab or a no-break space; replace it with ordinary spaces", name, line)
}

// checkLineEnds refuses a variable file that Compose would read as one long line.
func (c *converter) checkLineEnds(files []string) error {
	for _, name := range c.model.ServiceNames() {
		for _, file := range c.model.Services[name].EnvFiles {
			files = append(files, file.Path)
		}
	}
	for _, file := range files {
		text, _ := os.ReadFile(file) // it can be optional
		if bareReturn.Match(text) {
			return fmt.Errorf("cannot read %s: a line ends with a carriage return alone; save the file with LF or CRLF line ends", filepath.Base(file))
		}
	}
	return nil
}

// substitute interpolates one string for the loader, and records the variables that it reads.
// A password that is not set gets a placeholder, so that it still becomes a secret.
func (c *converter) substitute(text string, lookup template.Mapping) (string, error) {
	s := substitution{template: text, variables: map[string]string{}}
	for _, m := range interpolation.FindAllStringSubmatch(text, -1) {
		name := m[1]
		value, set := lookup(name)
		switch {
		case set:
			s.variables[name] = value
		case name == "" || m[2] != "": // an escaped dollar sign, or a variable with a default
		case sensitiveName(name):
			s.variables[name] = placeholder(name)
		default:
			c.result.Warnings = append(c.result.Warnings, "the variable "+name+" is not set, so its value is empty, as in Compose")
		}
		if sensitive(name, s.variables[name]) {
			c.variables[name] = s.variables[name]
		}
	}
	var err error
	s.result, err = template.Substitute(text, types.Mapping(s.variables).Resolve)
	c.substitutions = append(c.substitutions, s)
	return s.result, err
}

// document is a Compose file, for the positions that compose-go does not keep.
type document struct {
	name string
	root yaml.Node
}

// position returns the file and line of a key, or of its nearest parent.
func (c *converter) position(keys ...string) string {
	best := c.documents[0].name
	deepest := 0
	for _, doc := range c.documents {
		if len(doc.root.Content) == 0 {
			continue
		}
		node := doc.root.Content[0]
		for depth, key := range keys {
			i := 0
			for i < len(node.Content) && node.Content[i].Value != key {
				i += 2
			}
			if node.Kind != yaml.MappingNode || i >= len(node.Content) {
				break
			}
			if depth >= deepest {
				deepest = depth + 1
				best = fmt.Sprintf("%s:%d", doc.name, node.Content[i].Line)
			}
			node = node.Content[i+1]
		}
	}
	return best
}
