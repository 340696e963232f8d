// Package stepshell runs a user's commands inside a step. The process that starts the step's own command serves
// them on a socket, so they have its user, variables, limits and network, and end with it. The agent is the client.
//
// A connection starts with a Request. The rest of it is the command's input, and the server sends Frames.
// Both are lines of JSON. A new terminal size has its own connection, so that unread input cannot delay it.
package stepshell

import (
	"encoding/json"
	"slices"
	"strings"
	"time"
)

const (
	// variable carries a Config to the step's init.
	variable   = "SLIPWAY_SHELL_SERVER"
	socketName = ".shell"
	// chunkSize bounds the data of a frame, and maxLine an encoded request or frame.
	chunkSize = 32 << 10
	maxLine   = 2 * chunkSize
)

// Config is what an agent tells a step's server.
type Config struct {
	Dir   string // of the socket, at the same path on the host and in the step
	Token string
	// Debug holds back the step's command until the first shell, and NoRun leaves it out. Timeout then limits it.
	Debug   bool          `json:",omitempty"`
	NoRun   bool          `json:",omitempty"`
	Timeout time.Duration `json:",omitempty"`
	// Prelude is set if that command is a shell with a script. See PreludeFor.
	Prelude string `json:",omitempty"`
}

// Variable encodes c as NAME=VALUE.
func (c Config) Variable() string {
	data, _ := json.Marshal(c) // plain data
	return variable + "=" + string(data)
}

// TakeConfig returns the last Config among variables, or a zero one, and the other variables.
func TakeConfig(env []string) (c Config, rest []string) {
	rest = slices.DeleteFunc(slices.Clone(env), func(entry string) bool {
		value, found := strings.CutPrefix(entry, variable+"=")
		if found {
			c = Config{}
			_ = json.Unmarshal([]byte(value), &c) // the agent's is valid, and comes last
		}
		return found
	})
	return c, rest
}

// Size is the size of a terminal.
type Size struct{ Rows, Columns uint32 }

// Request starts a command, or with Resize changes the terminal of the session's command.
type Request struct {
	Token    string
	Session  string
	Command  []string `json:",omitempty"`
	Terminal *Size    `json:",omitempty"`
	Resize   bool     `json:",omitempty"`
}

// Frame is output, or the exit code. One without either is a heartbeat.
type Frame struct {
	Data     []byte `json:",omitempty"`
	Stderr   bool   `json:",omitempty"`
	ExitCode *int   `json:",omitempty"`
	// Busy marks a heartbeat during the step's own command.
	Busy bool `json:",omitempty"`
	// StepExit is the exit code of the step's own command. Data then has a Verdict, which the agent corrects by the step's reports.
	StepExit *int `json:",omitempty"`
}

// Verdict returns the line that says how the step's own command has ended. failure is empty for a pass.
func Verdict(failure string, terminal bool) []byte {
	text := "slipway: the step passed"
	if failure != "" {
		text = "slipway: the step failed: " + failure
	}
	if terminal {
		text += "\r"
	}
	return []byte(text + "\n")
}
