package dockerproxy

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
)

// lookupTimeout limits how long a request is delayed to resolve image names to their current IDs.
const lookupTimeout = 5 * time.Second

var (
	versionPrefix = lazyregexp.New(`^/v[0-9.]+`)
	imageAction   = lazyregexp.New(`^/images/(.+)/(json|history|attestations|get|tag|push)$`)
)

// imageOp is the kind of a request about images.
type imageOp int

const (
	opNone imageOp = iota
	opBuild
	opCreate // a commit or an import
	opPull
	opLoad
	opTag
	opRemove
	opPrune
	opList
	opInspect
	opSave
	opPush
)

// imageCall is a parsed request about images.
type imageCall struct {
	op      imageOp
	version string // the prefix of the path
	query   url.Values
	// ref and action are the parts of /images/REF/ACTION.
	ref, action string
	// targets has the names that the request sets, as the client has written them.
	targets []string
}

func parseImageCall(r *http.Request) imageCall {
	path := versionPrefix.ReplaceAllString(r.URL.Path, "")
	c := imageCall{version: strings.TrimSuffix(r.URL.Path, path), query: r.URL.Query()}
	route := r.Method + " " + path
	ref, isImage := strings.CutPrefix(path, "/images/")
	match := imageAction.FindStringSubmatch(path)
	switch {
	case isImage && r.Method == http.MethodDelete:
		c.ref = ref
		route = r.Method
	case match != nil:
		c.ref = match[1]
		c.action = match[2]
		route = r.Method + " " + c.action
	}
	c.op = imageRoutes[route]
	if route == "POST /images/create" && c.query.Get("fromImage") != "" {
		c.op = opPull
	}
	switch c.op {
	case opBuild:
		for _, e := range exportersIn(c.query) {
			c.targets = append(c.targets, e.names()...)
		}
	case opPull:
		c.targets = withTag(c.query.Get("fromImage"), c.query.Get("tag"))
	case opCreate, opTag:
		c.targets = withTag(c.query.Get("repo"), c.query.Get("tag"))
	default:
	}
	return c
}

var imageRoutes = map[string]imageOp{
	"POST /build": opBuild, "POST /commit": opCreate, "POST /images/create": opCreate, "POST /images/load": opLoad,
	"POST tag": opTag, "DELETE": opRemove, "POST /images/prune": opPrune, "GET /images/json": opList,
	"GET json": opInspect, "GET history": opInspect, "GET attestations": opInspect,
	"GET /images/get": opSave, "GET get": opSave, "POST push": opPush,
}

// withTag returns at most one reference. As in the engine, tag can be a digest, and replaces the name's own.
func withTag(name, tag string) []string {
	switch {
	case name == "":
		return nil
	case tag == "":
		return []string{name}
	}
	name, _, _ = strings.Cut(name, "@")
	if hasTag(name) {
		name = name[:strings.LastIndexByte(name, ':')]
	}
	if strings.Contains(tag, ":") {
		return []string{name + "@" + tag}
	}
	return []string{name + ":" + tag}
}

// hasTag reports whether a reference has a tag or a digest.
func hasTag(ref string) bool { return strings.Contains(ref[strings.LastIndexByte(ref, '/')+1:], ":") }

// isOn reads a boolean parameter as the engine does.
func isOn(value string) bool {
	return !slices.Contains([]string{"", "0", "no", "false", "none"}, strings.ToLower(strings.TrimSpace(value)))
}

// errAnswered means that the proxy has written the response, and must not relay the request.
var errAnswered = errors.New("the proxy has answered the request")

// observeImages reads a request about images and its response, for housekeeping, for the UndoLog and for the step's names.
// Creating a container is in patchImage, and Buildx in grpcRelay.
func (p *Proxy) observeImages(w http.ResponseWriter, r *http.Request) error {
	call := parseImageCall(r)
	if call.op == opNone {
		return nil
	}
	ctx := r.Context()
	x := exchangeOf(ctx)
	if call.op != opSave { // its response is an archive
		x.progress = &progress{op: call.op}
	}
	err := p.track(ctx, x, call)
	if err != nil || p.names == nil {
		return err
	}
	return imageRequest{p.names, call, w, r, x}.adapt(ctx)
}

// track reports a change of the host's images to housekeeping and to the UndoLog. x must have a progress.
func (p *Proxy) track(ctx context.Context, x *exchange, call imageCall) error {
	changes := slices.Contains([]imageOp{opBuild, opCreate, opPull, opLoad, opTag, opRemove}, call.op)
	if p.cfg.Private != nil || !changes {
		return nil
	}
	watch, err := p.newWatch(ctx, call.op == opPull)
	if err != nil {
		return err
	}
	if call.op == opRemove {
		watch.name(call.ref)
	}
	x.progress.onLoaded = func(name string) {
		watch.name(name)
		p.images.noteName(name, "")
	}
	// A load names only what it has loaded, even if it fails later.
	x.onEnd(func() { watch.finish(ctx, x.progress.results, x.progress.failed && call.op != opLoad) })

	lookup, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	for _, name := range slices.Compact(slices.Sorted(slices.Values(call.targets))) {
		watch.name(name)
		before, err := p.imageID(lookup, name)
		if err != nil { // an engine in that state will not set the name either
			continue
		}
		p.images.noteName(name, before)
		if call.op == opBuild && p.cfg.Debug != "" && before != "" {
			_ = p.names.hold(lookup, before) // otherwise the build may delete it, and the undo removes the name
		}
	}
	return nil
}

// imageRequest is a request that reads or changes the step's image names.
type imageRequest struct {
	*nameTable
	imageCall
	w http.ResponseWriter
	r *http.Request
	x *exchange
}

func (q imageRequest) adapt(ctx context.Context) error {
	switch q.op {
	case opBuild:
		return q.build(ctx)
	case opCreate:
		return q.create(ctx)
	case opPull:
		return q.pull(ctx)
	case opLoad:
		q.load(ctx)
	case opTag:
		return q.tag(ctx)
	case opRemove:
		return q.remove(ctx)
	case opPrune:
		return q.prune(ctx)
	case opList:
		return q.list(ctx)
	case opInspect:
		return q.inspect(ctx)
	case opSave:
		return q.save(ctx)
	case opPush:
		return q.push(ctx)
	case opNone:
	}
	return nil
}

// redirect gives the request another path, and the query as it is now.
func (q imageRequest) redirect(path string) {
	q.r.URL.Path = q.version + path
	q.r.URL.RawPath = ""
	q.r.URL.RawQuery = q.query.Encode()
}
