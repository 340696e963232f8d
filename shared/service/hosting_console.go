package service

import (
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// What marks the Docker containers, networks and volumes of services.
const (
	DockerPrefix = "slipway-hosted-"   // begins each name
	DockerLabel  = "io.slipway.hosted" // a label of each
)

// Limits of a log query.
const (
	MaxLogLine  = 16 << 10 // bytes of a line's text
	MaxLogLines = 10000    // recent lines
	MaxLogBytes = 2 << 20  // size of the recent lines
)

// ConsoleRequest asks an agent about logs or a command. One of Logs, Exec, Forward, Read
// and Write is set. A request with none of them closes the session.
type ConsoleRequest struct {
	Key    Key
	Tenant ci.TenantID
	// Session is chosen by the coordinator. Only the Caller that opened it can use it.
	Session string `json:",omitempty"`
	Caller  string `json:",omitempty"`

	Logs *LogQuery    `json:",omitempty"`
	Exec *ExecCommand `json:",omitempty"`
	// Forward opens a session like Exec.
	Forward *ForwardPort `json:",omitempty"`
	Read    *ConsoleRead `json:",omitempty"`
	Write   *ExecInput   `json:",omitempty"`
}

// LogQuery returns recent lines. With Follow it opens a session for the later ones.
type LogQuery struct {
	Instance string `json:",omitempty"` // the end of an ID
	Tail     int
	Since    time.Time `json:",omitzero"` // exclusive
	Follow   bool      `json:",omitempty"`
	Until    time.Time `json:",omitzero"`  // inclusive
	Search   string    `json:",omitempty"` // a text that the line contains, in any case
	Process  string    `json:",omitempty"` // a process or job, or MainProcess
	// Access selects the access log instead of the instances' output.
	Access bool `json:",omitempty"`
}

// ExecCommand opens a session that runs a command in an instance.
type ExecCommand struct {
	Instance InstanceID
	Command  []string
	Terminal *TerminalSize `json:",omitempty"`
	// Attach connects to the command of a one-off instance, and lets it start. Command is then empty.
	Attach bool `json:",omitempty"`
}

// ForwardPort opens a session that is a TCP connection to an instance.
type ForwardPort struct {
	Instance InstanceID
	Port     uint16
}

// TerminalSize is the size of a command's terminal.
type TerminalSize struct{ Rows, Columns uint32 }

// ConsoleRead acknowledges a session's output before Cursor and waits for more.
type ConsoleRead struct {
	Cursor uint64
	Wait   time.Duration
}

// ExecInput is the input of a command from byte Offset on.
type ExecInput struct {
	Offset   uint64
	Data     []byte        `json:",omitempty"`
	Close    bool          `json:",omitempty"`
	Terminal *TerminalSize `json:",omitempty"`
}

// ConsoleResponse answers a ConsoleRequest.
type ConsoleResponse struct {
	Lines []LogLine `json:",omitempty"`
	// Matched says that the host has an instance that a LogQuery selects.
	Matched  bool     `json:",omitempty"`
	Warnings []string `json:",omitempty"`

	Output   []ExecOutput `json:",omitempty"`
	ExitCode *int         `json:",omitempty"` // set with the last output
	Cursor   uint64       `json:",omitempty"` // for the next ConsoleRead
	Offset   uint64       `json:",omitempty"` // bytes of input accepted so far
}

// ExecOutput is a piece of a command's output.
type ExecOutput struct {
	Data   []byte
	Stderr bool `json:",omitempty"`
}

// LogLine is a line of an instance's output, with secrets masked. Agents store it.
type LogLine struct {
	At       time.Time
	Instance InstanceID
	Release  string
	Process  string `json:",omitempty"`
	Task     bool   `json:",omitempty"`
	Stderr   bool   `json:",omitempty"`
	Text     string
}

// Size estimates the line's encoded size.
func (l *LogLine) Size() int { return len(l.Text) + 100 }

// LastLines sorts lines by time and returns the latest that fit a count and a total Size.
func LastLines(lines []LogLine, count, size int) []LogLine {
	slices.SortStableFunc(lines, func(a, b LogLine) int { return a.At.Compare(b.At) })
	first := len(lines)
	for first > 0 && len(lines)-first < count && lines[first-1].Size() <= size {
		first--
		size -= lines[first].Size()
	}
	return lines[first:]
}
