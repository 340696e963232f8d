package imagemodel

import (
	"fmt"
	"maps"
	"strings"
)

const (
	// PauseStep is the approval that follows the first step of a run with a fault.
	PauseStep = "pause"
	// RunLabel has the run's name on the images that no other run builds.
	RunLabel = "model-run"

	// marker precedes the ID of an operation in a script's output.
	marker = "=== "
)

// prelude gives both modes a login. A command after refused must fail.
const prelude = `exec 2>&1
set -o pipefail
R=$SLIPWAY_REGISTRY
mkdir /tmp/client
cp "${SLIPWAY_REGISTRY_CONFIG:-$DOCKER_CONFIG}/config.json" /tmp/client/
export DOCKER_CONFIG=/tmp/client BUILDKIT_PROGRESS=plain
refused() { if "$@"; then echo "the command should have failed"; exit 1; fi; }
`

// Repository returns the run's files with its scripts, and its workflow. The first step begins with the script wait.
func (r *Run) Repository(clientImage, wait string) (files map[string]string, workflow string) {
	files = maps.Clone(r.Files)
	var text strings.Builder
	text.WriteString("name: images\ntimeout: 15m\nsteps:\n")
	for i, s := range r.Steps {
		keys := s.keys
		if s.scripted() {
			files[s.ID+".sh"] = s.script()
			keys = fmt.Sprintf("image: %q, pull: never, %s, run: sh -e %s.sh", clientImage, s.Mode, s.ID)
		}
		if s.Shards > 1 {
			keys += fmt.Sprint(", shards: ", s.Shards)
		}
		fmt.Fprintf(&text, "- { id: %s, tags: { host: %s }, %s }\n", s.ID, s.Host.Name, keys)
		if i > 0 {
			continue
		}
		files[s.ID+".sh"] = wait + "\nset +x\n" + files[s.ID+".sh"]
		if r.Fault != "" {
			fmt.Fprintf(&text, "- { id: %s, block: Continue }\n", PauseStep)
		}
	}
	return files, text.String()
}

func (s *Step) scripted() bool { return s.Mode == ModeHost || s.Mode == ModePrivate }

func (s *Step) script() string {
	var text strings.Builder
	text.WriteString(prelude)
	for _, op := range s.Ops {
		fmt.Fprintf(&text, "echo '%s%s'\n%s\n", marker, op.ID, op.Command)
	}
	fmt.Fprintf(&text, "echo '%send'\n", marker)
	return text.String()
}

// Output returns an operation's part of its step's log, and whether the script has continued after it.
// For a step without a script, it returns the log and false.
func (o *Op) Output(log string) (output string, finished bool) {
	if !o.step.scripted() {
		return log, false
	}
	_, rest, _ := strings.Cut(log, marker+o.ID+"\n")
	output, _, finished = strings.Cut(rest, marker)
	return output, finished
}
