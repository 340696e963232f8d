package stepshell

import (
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/base/shellword"
)

// stateAssignment begins the command line of a shell that has the prelude.
const stateAssignment = "_slipway_state="

// scriptState is what a shell takes over from the step's script.
type scriptState struct {
	dir string
	env []string
	// startup is shell code that sets the variables that the script has not exported.
	startup string
}

// memoryFile returns the path of a new file that this process's children can open.
// It may hold secrets, because it is on no disk and ends with this process.
func memoryFile(text string) (string, error) {
	fd, err := unix.MemfdCreate("shell", unix.MFD_CLOEXEC)
	if err != nil {
		return "", err
	}
	_, err = unix.Write(fd, []byte(text))
	return "/proc/" + strconv.Itoa(os.Getpid()) + "/fd/" + strconv.Itoa(fd), err
}

// withPrelude returns a command line that runs the script at the end of argv after a prelude, and the file for its state.
// The script keeps its $0 and its line numbers.
func withPrelude(argv []string, prelude string) (_ []string, stateFile string, _ error) {
	if prelude == "" {
		return argv, "", nil
	}
	file, err := memoryFile(prelude)
	if err != nil {
		return nil, "", err
	}
	stateFile, err = memoryFile("")
	code := "{ " + stateAssignment + stateFile + "; [ ! -r " + file + " ] || . " + file + `; } 2>/dev/null; . "$0"`
	last := len(argv) - 1
	return append(argv[:last:last], "-c", code, argv[last]), stateFile, err
}

// readText returns "" for a file that it cannot read, such as one of a process that has exited.
func readText(path string) string {
	data, _ := os.ReadFile(path)
	return string(data)
}

// fields returns the parts of a text that are not empty. The library's functions would enlarge slipway-init.
func fields(text, separator string) (parts []string) {
	for text != "" {
		var part string
		part, text, _ = strings.Cut(text, separator)
		if part != "" {
			parts = append(parts, part)
		}
	}
	return parts
}

// parseState reads records that begin with their type and end with NUL. It returns nil unless a final dot shows that they are complete.
func parseState(text string, initial []string) *scriptState {
	text, complete := strings.CutSuffix(text, "\x00.")
	if !complete {
		return nil
	}
	state := &scriptState{}
	for _, entry := range initial {
		name, _, _ := strings.Cut(entry, "=")
		if strings.ContainsAny(name, ".-%") { // a shell passes these on without listing them
			state.env = append(state.env, entry)
		}
	}
	for _, record := range fields(text, "\x00") {
		value := record[1:]
		switch record[0] {
		case 'd':
			state.dir = value
		case 'e':
			state.env = append(state.env, value)
		case 'v':
			state.startup += assignment(value)
		case 'c':
			state.startup += value + "\n"
		}
	}
	return state
}

// assignment returns NAME=VALUE as a line of shell code.
func assignment(entry string) string {
	name, value, _ := strings.Cut(entry, "=")
	return name + "=" + shellword.Quote(value) + "\n"
}

// stateOfProcess returns the state of the program that a script has started last, or nil.
// The kernel shows only the variables that a process began with, so those of the script's own shell are outdated.
func stateOfProcess(pid string) *scriptState {
	proc := "/proc/" + pid
	children := fields(readText(proc+"/task/"+pid+"/children"), " ")
	if len(children) > 0 && strings.Contains(readText(proc+"/cmdline"), stateAssignment) {
		return stateOfProcess(children[len(children)-1])
	}
	dir, err := os.Readlink(proc + "/cwd")
	env := readText(proc + "/environ")
	if err != nil || !strings.Contains(env, "PATH=") { // a program that sets its title overwrites them
		return nil
	}
	return &scriptState{dir: dir, env: fields(env, "\x00")}
}
