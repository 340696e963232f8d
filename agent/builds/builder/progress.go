package builder

import (
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/docker/go-units"
	"google.golang.org/protobuf/proto"

	"github.com/slipway-ci/slipway/agent/builds/buildkitpb"
	"github.com/slipway-ci/slipway/agent/builds/dockerclient"
	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
)

const (
	tailLines = 15
	// maxLine bounds the buffer for output without line breaks.
	maxLine = 1 << 20
)

// vertex is one operation of a build, as BuildKit reports it.
type vertex struct {
	name     string
	number   int // in the log; 0 until it is printed
	cached   bool
	finished bool
	err      string
	sent     int64    // bytes of the context
	partial  string   // of the last output line
	tail     []string // the last output lines
	// unmappedID is set if any output line complains of a user or group ID. An archive's listing can follow that line.
	unmappedID bool
}

// step is a vertex that runs an instruction, such as "[app 2/5] RUN make".
type step struct {
	stage         string
	index, total  int
	keyword, text string
}

var stepName = lazyregexp.New(`(?s)^\[(?:\S+/\S+ +)??(?:([^\s/]+) )? *(\d{1,6})/(\d{1,6})\] (\S+)\s*(.*)$`)

func (v *vertex) step() (step, bool) {
	m := stepName.FindStringSubmatch(v.name)
	if m == nil {
		return step{}, false
	}
	index, _ := strconv.Atoi(m[2])
	total, _ := strconv.Atoi(m[3])
	return step{stage: m[1], index: index, total: total, keyword: m[4], text: m[5]}, true
}

// importsCache reports whether the vertex reads a cache tag. It fails harmlessly if there is none.
func (v *vertex) importsCache() bool { return strings.HasPrefix(v.name, "importing cache manifest") }

// hidden reports whether the vertex is bookkeeping that users need not see.
func (v *vertex) hidden() bool {
	return v.name == "" || v.importsCache() || strings.HasPrefix(v.name, "[auth]") || strings.Contains(v.name, "] load build definition") ||
		strings.HasSuffix(v.name, "] load .dockerignore") || strings.HasSuffix(v.name, " inline cache") || v.name == "exporting cache"
}

// progress turns BuildKit's trace into plain lines, and remembers the vertices.
type progress struct {
	out      io.Writer
	rename   func(string) string // applied to names and errors
	byDigest map[string]*vertex
	vertices []*vertex
	printed  int
	layers   map[string]bool // whose download has been reported
}

func newProgress(out io.Writer, rename func(string) string) *progress {
	return &progress{out: out, rename: rename, byDigest: map[string]*vertex{}, layers: map[string]bool{}}
}

func (p *progress) message(m dockerclient.Message) {
	var trace []byte
	if m.ID == "moby.buildkit.trace" && json.Unmarshal(m.Aux, &trace) == nil {
		p.trace(trace)
	}
}

// trace reads a moby.buildkit.v1.StatusResponse. A vertex's output is printed before its end.
func (p *progress) trace(data []byte) {
	var response buildkitpb.StatusResponse
	_ = proto.Unmarshal(data, &response) // a malformed trace is shown as far as it was read
	for _, update := range response.Vertexes {
		p.start(update)
	}
	for _, update := range response.Statuses {
		p.status(update)
	}
	for _, log := range response.Logs {
		p.output(p.vertex(log.Vertex), log.Msg)
	}
	for _, warning := range response.Warnings {
		fmt.Fprintf(p.out, "warning: %s\n", warning.Short)
	}
	for _, cached := range []bool{true, false} {
		for _, update := range response.Vertexes {
			if update.Cached == cached {
				p.finish(update)
			}
		}
	}
}

func (p *progress) vertex(digest string) *vertex {
	v := p.byDigest[digest]
	if v == nil {
		v = &vertex{}
		p.byDigest[digest], p.vertices = v, append(p.vertices, v)
	}
	return v
}

func (p *progress) print(v *vertex, format string, args ...any) {
	if v.hidden() {
		return
	}
	if v.number == 0 {
		p.printed++
		v.number = p.printed
	}
	fmt.Fprintf(p.out, "#%d %s\n", v.number, fmt.Sprintf(format, args...))
}

func (p *progress) start(update *buildkitpb.Vertex) {
	v := p.vertex(update.Digest)
	v.name, v.cached = p.rename(update.Name), v.cached || update.Cached
	// The export starts before BuildKit has reported the cached instructions.
	if v.number == 0 && !v.cached && update.Started != nil && v.name != "exporting to image" {
		p.print(v, "%s", v.name)
	}
}

func (p *progress) finish(update *buildkitpb.Vertex) {
	v := p.vertex(update.Digest)
	if update.Completed == nil {
		return
	}
	p.flush(v)
	took := update.Completed.AsTime().Sub(update.Started.AsTime())
	switch err := p.rename(update.Error); {
	case err != "" && v.err != "":
	case strings.HasSuffix(err, "context canceled"):
		if v.number != 0 && !v.finished {
			p.print(v, "CANCELED")
		}
	case err != "":
		if v.err = err; v.number == 0 {
			p.print(v, "%s", v.name)
		}
		p.print(v, "FAILED")
	case v.finished && took < time.Second: // an image is visited once for its cache key and once for its layers
	case v.cached && v.number == 0:
		p.print(v, "CACHED %s", v.name)
	case v.cached:
		p.print(v, "CACHED")
	case v.number == 0:
		p.print(v, "DONE %.1fs %s", took.Seconds(), v.name)
	case v.sent > 0:
		p.print(v, "DONE %.1fs, sent %s", took.Seconds(), units.HumanSize(float64(v.sent)))
	default:
		p.print(v, "DONE %.1fs", took.Seconds())
	}
	v.finished = true
}

func (p *progress) status(update *buildkitpb.VertexStatus) {
	id := update.Id
	v := p.vertex(update.Vertex)
	switch {
	case strings.HasPrefix(id, "transferring "):
		v.sent = update.Current
	case strings.HasPrefix(id, "sha256:") && update.Total >= 1<<20 && update.Completed != nil && !p.layers[id] && v.number != 0:
		p.layers[id] = true
		p.print(v, "downloaded layer %.12s, %s", id[len("sha256:"):], units.HumanSize(float64(update.Total)))
	}
}

// output prints complete lines only, so that the agent can mask a secret that arrives in pieces.
func (p *progress) output(v *vertex, data string) {
	for {
		line, rest, complete := strings.Cut(data, "\n")
		if v.partial += line; !complete && len(v.partial) < maxLine {
			return
		}
		p.endLine(v)
		data = rest
	}
}

func (p *progress) endLine(v *vertex) {
	line := strings.TrimRight(v.partial, "\r")
	v.partial, v.tail = "", append(v.tail[max(0, len(v.tail)-tailLines+1):], line)
	v.unmappedID = v.unmappedID || unmappedID(line)
	p.print(v, "%s", line)
}

func (p *progress) flush(v *vertex) {
	if v.partial != "" {
		p.endLine(v)
	}
}

// failed returns the vertex that caused the build's error, or nil.
func (p *progress) failed(buildError string) (culprit *vertex) {
	for _, v := range p.vertices {
		p.flush(v)
		if v.err == "" || v.importsCache() {
			continue
		}
		if culprit == nil || !strings.Contains(buildError, culprit.err) && strings.Contains(buildError, v.err) {
			culprit = v
		}
	}
	return culprit
}
