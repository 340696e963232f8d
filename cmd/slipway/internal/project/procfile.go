package project

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// procfile holds the commands of a Procfile that a service file can express.
type procfile struct {
	web, release string
	others       []string // the remaining process types
	err          error    // it matters only if a service file is generated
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
		case !slices.Contains(p.others, m[1]):
			p.others = append(p.others, m[1])
		}
	}
	return p
}

// uses reports whether the web or release command mentions a program.
func (p procfile) uses(program string) bool { return strings.Contains(p.web+" "+p.release, program) }
