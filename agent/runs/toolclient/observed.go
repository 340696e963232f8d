package toolclient

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/slipway-ci/slipway/shared/runs/stepmask"
)

// Some conditions of a result are visible only inside its step. Each connection to the gateway has them as a
// JSON object on one line, so a gateway that replaces another needs no state. On GoSocket, that line comes first.
const (
	// ObservedFile, in Config.Scratch, has those that the runner of a GitHub Actions job knows.
	ObservedFile = "conditions.json"
	// ObservedHeader has the line in the first request of a connection to HTTPSocket.
	ObservedHeader = "Slipway-Conditions"
	// MaxObserved limits the line.
	MaxObserved = 32 << 10
)

// maskCondition is a secret condition, so only steps with the same values share a result and the log in it.
const maskCondition = "secret data from slipway step mask"

// readObserved returns the conditions of the step so far. scratch is in its report directory.
func readObserved(scratch string) map[string]string {
	observed := readJobConditions(scratch)
	digest := stepmask.Digest(filepath.Dir(scratch))
	if digest != "" {
		observed[maskCondition] = digest
	}
	return observed
}

func readJobConditions(scratch string) map[string]string {
	observed := map[string]string{}
	data, err := os.ReadFile(filepath.Join(scratch, ObservedFile))
	if errors.Is(err, fs.ErrNotExist) {
		return observed
	}
	if err == nil {
		err = json.Unmarshal(data, &observed)
	}
	if err != nil || observed == nil {
		return map[string]string{"secret values of the job": time.Now().String()} // no other step has these conditions
	}
	return observed
}

func sendObserved(w io.Writer, observed map[string]string) error {
	if len(observed) == 0 {
		return nil
	}
	return json.NewEncoder(w).Encode(observed)
}

// copyRequests copies a tool's HTTP requests, and adds ObservedHeader after the first line.
func copyRequests(to io.Writer, from io.Reader, observe func() map[string]string) error {
	rest := bufio.NewReaderSize(from, MaxObserved)
	line, err := rest.ReadSlice('\n')
	if err != nil {
		return err
	}
	observed, _ := json.Marshal(observe()) // strings always encode
	_, err = fmt.Fprintf(to, "%s%s: %s\r\n", line, ObservedHeader, observed)
	if err == nil {
		_, err = io.Copy(to, rest)
	}
	return err
}

// ReceiveObserved reads the conditions at the start of a connection to GoSocket, if it has any. r's buffer must have the size MaxObserved.
func ReceiveObserved(r *bufio.Reader) (observed map[string]string, err error) {
	first, err := r.Peek(1)
	if err != nil || first[0] != '{' {
		return nil, err
	}
	line, err := r.ReadSlice('\n')
	if err != nil {
		return nil, err
	}
	err = json.Unmarshal(line, &observed)
	return observed, err
}
