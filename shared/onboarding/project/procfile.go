package project

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/spec"
)

// procfile holds the commands of a Procfile that a service file can express.
type procfile struct {
	web, release string
	others       map[string]string // the remaining process types
	err          error             // it matters only if a service file is generated
}

var processLine = regexp.MustCompile(`^([\w-]+)\s*:\s*(.*)$`)

func parseProcfile(text string) (p procfile) {
	for i, line := range strings.Split(text, "\n") {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") || strings.HasPrefix(line, "//") {
			continue
		}
		switch m := processLine.FindStringSubmatch(line); {
		case m == nil:
			p.err = fmt.Errorf("cannot read Procfile:%d: expected TYPE: COMMAND, such as `web: ./server`", i+1)
			return p
		case m[2] == "":
		case m[1] == "web":
			p.web = m[2]
		case m[1] == "release":
			p.release = m[2]
		case p.others == nil:
			p.others = map[string]string{m[1]: m[2]}
		default:
			p.others[m[1]] = m[2]
		}
	}
	return p
}

// processes converts the remaining process types. They start with no replicas, as on Heroku,
// because a Procfile can also list consoles and one-off tasks. A process has no volumes, so each VOLUME of the image is temporary there.
func (p procfile) processes(text *lines, volumes []string) (notes []string) {
	var converted, left, dirs []string
	for _, dir := range volumes {
		dirs = append(dirs, yamlString(dir))
	}
	var temporary string
	if len(dirs) > 0 {
		temporary = ", temporary: [" + strings.Join(dirs, ", ") + "]"
	}
	for _, kind := range slices.Sorted(maps.Keys(p.others)) {
		name := strings.ToLower(strings.ReplaceAll(kind, "_", "-"))
		entry := fmt.Sprintf("  %s: { replicas: 0, command: %s%s }", yamlString(name), strconv.Quote(p.others[kind]), temporary)
		file, _ := spec.ParseService([]byte("service: a\ndeploy: {}\nprocesses:\n"+entry), spec.Options{})
		if file == nil || slices.Contains(converted, name) || len(converted) == service.MaxProcesses {
			left = append(left, kind)
			continue
		}
		if converted = append(converted, name); len(converted) == 1 {
			text.add("processes: # raise the replicas of those that should run")
		}
		text.add("%s", entry)
	}
	if len(converted) > 0 {
		notes = append(notes, "these process types of the Procfile have 0 replicas and will not run: "+strings.Join(converted, ", ")+
			"; start one with `slipway service scale ENV 1 --process NAME`")
	}
	if len(converted) > 0 && len(volumes) > 0 {
		notes = append(notes, "those processes do not get the volumes, so they must keep no data in "+strings.Join(volumes, ", "))
	}
	if len(left) > 0 {
		notes = append(notes, "these process types of the Procfile were not converted: "+strings.Join(left, ", ")+
			"; add them to processes in the service file")
	}
	return notes
}
