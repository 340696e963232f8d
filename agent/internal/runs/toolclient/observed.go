package toolclient

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"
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

func readObserved(scratch string) map[string]string {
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

// withObserved waits for the first line of an HTTP request, and returns the connection's data with ObservedHeader after it.
func withObserved(tool net.Conn, observe func(net.Conn) map[string]string) io.Reader {
	rest := bufio.NewReaderSize(tool, MaxObserved)
	line, err := rest.ReadSlice('\n')
	if err != nil {
		return strings.NewReader("") // there is no request
	}
	observed, _ := json.Marshal(observe(tool)) // strings always encode
	return io.MultiReader(strings.NewReader(fmt.Sprintf("%s%s: %s\r\n", line, ObservedHeader, observed)), rest)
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
