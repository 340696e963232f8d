// Package testsplit is `slipway step split`, which the CLI and the init of containers share, and
// its messages. The command leaves a Request in $SLIPWAY_REPORT_DIR, the agent takes it to a
// coordinator and writes the Answer beside it. Files need no network, and outlast an agent's restart.
package testsplit

// The files of the exchange.
const (
	RequestFile = "split.request"
	AnswerFile  = "split.answer"
	// PendingFiles matches a file for each call that has not succeeded. The agent fails a step that
	// leaves one, because a shell hides the exit code of a command in a pipeline.
	PendingFiles = "split-*.pending"
	// SupportFile exists in $SLIPWAY_TOOLS if the agent answers requests.
	SupportFile = ".split"
)

// Limits of a list.
const (
	MaxTests = 100_000
	// MaxBytes bounds the input, and the encoded Request.
	MaxBytes = 16 << 20
)

// The agent's request to a coordinator is a POST of a Request to Path on the node port.
const (
	Path          = "/test-split"
	HeaderAttempt = "Slipway-Attempt"
)

// Request is the list of one shard.
type Request struct {
	// Tests is sorted and has no duplicates.
	Tests []string `json:"tests"`
	// Masked is set by an agent that has searched the names for the step's secrets.
	// Redacted then has the masked form of those that hold one, by index.
	Masked   bool           `json:"masked,omitempty"`
	Redacted map[int]string `json:"redacted,omitempty"`
}

// Answer is the plan of all shards, or an Error that repeating the request cannot change.
type Answer struct {
	Error string `json:"error,omitempty"`
	// Index is the caller's shard, of Count.
	Index int `json:"index"`
	Count int `json:"count"`
	// Shards has the shard of each test of the Request.
	Shards []int `json:"shards"`
	// Timed, From, Millis and Note are those of ci.TestSplit.
	Timed  int      `json:"timed"`
	From   []string `json:"from"`
	Millis []int64  `json:"millis"`
	Note   string   `json:"note"`
}
