package dockerproxy

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
)

// namingPath matches the requests whose successful responses can have names of containers, networks or volumes.
var namingPath = lazyregexp.New(`^(/v[0-9.]+)?/(containers|networks|volumes|events|system/df)(/|$)`)

// leave gives the names in a response the form that the step knows, and omits the events of other containers.
// Logs and archives are not JSON, and stay unchanged.
func (n *namespace) leave(res *http.Response) {
	if n == nil || res.Request.Method == http.MethodHead {
		return
	}
	path := res.Request.URL.Path
	hasNames := res.StatusCode >= http.StatusBadRequest || namingPath.MatchString(path)
	if !hasNames || !strings.Contains(res.Header.Get("Content-Type"), "json") {
		return
	}
	change := n.withoutSuffix
	if res.StatusCode == http.StatusOK && eventsPath.MatchString(path) {
		change = n.ownEvent
	}
	res.Body = &lineChanger{Closer: res.Body, lines: bufio.NewReader(res.Body), change: change}
	res.ContentLength = -1
	res.Header.Del("Content-Length")
}

// withoutSuffix spares the directory of a volume, which would otherwise be that of the host's volume with the same name.
func (n *namespace) withoutSuffix(text []byte) []byte {
	directory := []byte(n.suffix + "/_data")
	parts := bytes.Split(text, directory)
	for i := range parts {
		parts[i] = bytes.ReplaceAll(parts[i], []byte(n.suffix), nil)
	}
	return bytes.Join(parts, directory)
}

// ownEvent omits an event of another container, which Compose would take for one of its project.
func (n *namespace) ownEvent(line []byte) []byte {
	var event struct {
		Type  string
		Actor struct{ Attributes map[string]string }
	}
	// A record separator precedes each event of a JSON sequence.
	err := json.Unmarshal(bytes.TrimPrefix(line, []byte{0x1e}), &event)
	if err == nil && event.Type == "container" && !n.contains(event.Actor.Attributes) {
		return nil
	}
	return n.withoutSuffix(line)
}

// excludes reports whether a list must omit an object that Slipway has not created.
func (n *namespace) excludes(o *listed) bool {
	if n == nil {
		return false
	}
	isPredefinedNetwork := o.ID != "" && o.Name != "" && slices.Contains(predefinedNetworks, o.Name)
	return !isPredefinedNetwork
}

// lineChanger changes each line of a stream as soon as it is complete.
type lineChanger struct {
	io.Closer
	lines   *bufio.Reader
	change  func([]byte) []byte
	pending []byte
	err     error
}

// Read implements io.Reader.
func (l *lineChanger) Read(b []byte) (int, error) {
	for len(l.pending) == 0 {
		if l.err != nil {
			return 0, l.err
		}
		var line []byte
		line, l.err = l.lines.ReadBytes('\n')
		l.pending = l.change(line)
	}
	count := copy(b, l.pending)
	l.pending = l.pending[count:]
	return count, nil
}
