package dockerproxy

import (
	"bytes"
	"encoding/json"
	"io"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
)

// maxMessage limits what is read of one message of a response. BuildKit's messages carry the output of commands.
const maxMessage = 1 << 20

var (
	imageIDText = lazyregexp.New(`^(sha256:[0-9a-f]{64})\n?$`)
	// builtText is the last message of a build for a client from before API 1.30.
	builtText   = lazyregexp.New(`^Successfully built ([0-9a-f]{12})\n$`)
	loadedText  = lazyregexp.New(`^Loaded image(?: ID)?: (\S+)`)
	pullingText = lazyregexp.New(`^Pulling from `)
	pulledText  = lazyregexp.New(`^Digest: ([a-z0-9]+:[0-9a-f]+)$`)
	pushedText  = lazyregexp.New(`^([\w.-]+): digest: ([a-z0-9]+:[0-9a-f]+) size`)
)

// progress is what the engine has said in its response to a request about images.
type progress struct {
	op     imageOp
	failed bool
	// results has the IDs of the images that a build, a commit, an import or a load has created. A build's own is the last.
	results []string
	// loaded has the names and IDs of a load.
	loaded []string
	// digests has those of a pull or a push, by tag. A pull's messages may not name the tag, which is then "".
	digests map[string]string
	pulling string // the tag of the pull in progress

	// onLoaded, if set, gets each entry of loaded before the client does.
	onLoaded func(string)
	// trace, if set, gets BuildKit's status messages.
	trace func(status []byte)
}

// reading returns a body that passes on the response unchanged.
func (p *progress) reading(body io.ReadCloser) io.ReadCloser {
	return &messages{ReadCloser: body, each: p.read}
}

func (p *progress) read(line []byte) {
	if bytes.HasPrefix(line, []byte(`{"error`)) {
		p.failed = true
		return
	}
	var m struct {
		ID, Status, Stream string
		Aux                json.RawMessage
	}
	_ = json.Unmarshal(line, &m) // a line that is cut or no JSON says nothing
	switch p.op {
	case opBuild:
		p.readBuild(m.ID, m.Stream, m.Aux)
	case opCreate:
		p.addResult(imageIDText.FindStringSubmatch(m.ID))
		p.addResult(imageIDText.FindStringSubmatch(m.Status))
	case opLoad:
		p.readLoaded(loadedText.FindStringSubmatch(m.Stream))
	case opPull:
		if pullingText.MatchString(m.Status) {
			p.pulling = m.ID
		}
		match := pulledText.FindStringSubmatch(m.Status)
		if match != nil {
			p.addDigest(p.pulling, match[1])
		}
	case opPush:
		match := pushedText.FindStringSubmatch(m.Status)
		if match != nil {
			p.addDigest(match[1], match[2])
		}
	default:
	}
}

func (p *progress) readBuild(kind, stream string, aux json.RawMessage) {
	if kind == "moby.buildkit.trace" {
		var status []byte
		if p.trace != nil && json.Unmarshal(aux, &status) == nil {
			p.trace(status)
		}
		return
	}
	var result struct{ ID string }
	_ = json.Unmarshal(aux, &result) // most messages have none
	p.addResult(imageIDText.FindStringSubmatch(result.ID))
	p.addResult(imageIDText.FindStringSubmatch(stream))
	p.addResult(builtText.FindStringSubmatch(stream))
}

func (p *progress) readLoaded(match []string) {
	if match == nil || len(p.loaded) >= maxImages {
		return
	}
	p.loaded = append(p.loaded, match[1])
	p.addResult(imageIDText.FindStringSubmatch(match[1]))
	if p.onLoaded != nil {
		p.onLoaded(match[1])
	}
}

// addResult ignores the short form of the last ID, and drops the oldest beyond the limit.
func (p *progress) addResult(match []string) {
	if match == nil {
		return
	}
	last := p.lastResult()
	if len(last) > 0 && strings.HasPrefix(last[0], "sha256:"+match[1]) {
		return
	}
	p.results = append(p.results[max(len(p.results)-maxImages+1, 0):], match[1])
}

// lastResult returns at most one ID.
func (p *progress) lastResult() []string { return p.results[max(len(p.results)-1, 0):] }

func (p *progress) addDigest(tag, digest string) {
	if p.digests == nil {
		p.digests = map[string]string{}
	}
	if len(p.digests) < maxImages {
		p.digests[tag] = digest
	}
}

// messages passes a response on unchanged, and calls each with the beginning of every line.
type messages struct {
	io.ReadCloser
	each    func([]byte)
	message []byte // the start of the current line; each line is one message
}

// Read implements io.Reader.
func (a *messages) Read(b []byte) (int, error) {
	n, err := a.ReadCloser.Read(b)
	for line := range bytes.Lines(b[:n]) {
		a.message = append(a.message, line[:min(len(line), maxMessage-len(a.message))]...)
		if line[len(line)-1] == '\n' {
			a.each(a.message)
			a.message = a.message[:0]
		}
	}
	return n, err
}
