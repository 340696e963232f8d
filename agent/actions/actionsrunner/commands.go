package actionsrunner

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
)

// commandFiles are the files that a step writes, by their names in the github context.
var commandFiles = []string{"env", "output", "state", "path", "step_summary"}

// changesState reports whether a command is one for applyCommands.
func (c command) changesState() bool {
	return slices.Contains([]string{"set-output", "save-state", "set-env", "add-path"}, strings.ToLower(c.name))
}

func (x *execution) applyCommands(commands []command) (err error) {
	const optIn = "ACTIONS_ALLOW_UNSECURE_COMMANDS"
	allowed := strings.EqualFold(cmp.Or(x.env[optIn], x.job.env[optIn], x.job.local.env[optIn]), "true")
	for _, c := range commands {
		_, kind, _ := strings.Cut(strings.ToLower(c.name), "-")
		name := c.properties["name"]
		switch {
		case (kind == "env" || kind == "path") && !allowed:
			err = fmt.Errorf("the command %s is disabled; write to $GITHUB_ENV or $GITHUB_PATH instead", c.name)
		case kind == "path":
			x.job.addPath(c.data)
		case name == "":
			err = fmt.Errorf("the command %s needs a name", c.name)
		default:
			x.store(kind, name, c.data)
		}
	}
	return err
}

// applyFiles reads all command files, and returns the first error.
func (x *execution) applyFiles() (first error) {
	for _, kind := range commandFiles {
		data, err := os.ReadFile(x.github[kind])
		switch {
		case len(data) == 0:
		case kind == "step_summary":
			x.job.log.summarize(string(data))
		case kind == "path":
			for line := range strings.Lines(string(data)) {
				x.job.addPath(strings.TrimRight(line, "\r\n"))
			}
		default:
			err = parseEnvFile(string(data), func(name, value string) { x.store(kind, name, value) })
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			first = cmp.Or(first, fmt.Errorf("cannot read $GITHUB_%s: %w", strings.ToUpper(kind), err))
		}
	}
	return first
}

func (x *execution) store(kind, name, value string) {
	switch {
	case kind == "output":
		x.outputs.Set(name, value)
	case kind == "state":
		x.step.saved["STATE_"+name] = value
	case strings.EqualFold(name, "NODE_OPTIONS"):
		x.job.log.say("Warning: as on GitHub, $GITHUB_ENV cannot set NODE_OPTIONS; use the key env")
	default:
		x.job.env[name] = value
		if x.job.changes != nil {
			x.job.changes.env[name] = value
		}
	}
}

// addPath puts a directory first on the PATH of later steps.
func (j *job) addPath(dir string) {
	if dir == "" {
		return
	}
	if j.changes != nil {
		j.changes.paths = append(j.changes.paths, dir)
	}
	j.paths = slices.DeleteFunc(j.paths, func(other string) bool { return other == dir })
	j.paths = slices.Insert(j.paths, 0, dir)
}
