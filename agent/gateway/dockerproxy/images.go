package dockerproxy

import (
	"cmp"
	"context"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// Bounds of what is kept of one step's images. No name that an engine takes is longer.
const (
	maxImages    = 1000
	maxImageName = 512
	// maxLoadMessage is of an answer to a load: more than a name and its JSON need.
	maxLoadMessage = 1 << 10
)

// beforeWait bounds how long a request waits until it is known which image has a name.
const beforeWait = 5 * time.Second

// imagePath is where images get names: by a build, a pull or an import, a tag, a commit.
var imagePath = regexp.MustCompile(`^(/v[0-9.]+)?/(build|commit|images/create|images/.+/tag)$`)

// A load says in its answer which images it has brought, by name or id.
var (
	loadPath = regexp.MustCompile(`^(/v[0-9.]+)?/images/load$`)
	loaded   = regexp.MustCompile(`"stream":"Loaded image(?: ID)?: ([^"\\]+)`)
)

// Images are the names of those that a step has made or used, or has tried to. Each has
// the id of the image that had the name before the step gave it to one: if it still has,
// the step may have failed, and the image be somebody else's. The id is empty where there
// was none, and where the step has made a container of the image.
type Images map[string]string

// images are a step's. Images get no labels, so that their names are all that tells whose
// they are.
type images struct {
	mu    sync.Mutex
	names Images
	named Images // those that the step has named, with the id from before its first try
}

// Images returns the images that the step has made or used.
func (p *Proxy) Images() Images {
	p.images.mu.Lock()
	defer p.images.mu.Unlock()
	return maps.Clone(p.images.names)
}

// NamedImages returns the names that the step has given to images, or has tried to, by a build,
// pull, tag, commit or load. Each has the id that it had before, or "".
func (p *Proxy) NamedImages() Images {
	p.images.mu.Lock()
	defer p.images.mu.Unlock()
	return maps.Clone(p.images.named)
}

// noteName is note for a name that the step gives to an image.
func (i *images) noteName(name, before string) {
	i.note(name, before)
	i.mu.Lock()
	defer i.mu.Unlock()
	_, kept := i.names[name]
	if _, known := i.named[name]; kept && !known {
		i.named[name] = before
	}
}

func (i *images) note(name, before string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	_, known := i.names[name]
	if known && before == "" || !known && name != "" && len(name) <= maxImageName && len(i.names) < maxImages {
		i.names[name] = before
	}
}

// noteMade notes names that the engine is about to give to images. One that cannot say
// who has them makes none, either.
func (p *Proxy) noteMade(ctx context.Context, names ...string) {
	ctx, cancel := context.WithTimeout(ctx, beforeWait)
	defer cancel()
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if name == "" {
			continue
		}
		watchOf(ctx).name(name)
		if before, err := p.imageID(ctx, name); err == nil {
			p.images.noteName(name, before)
		}
	}
}

// noteNamed notes the names that a request gives to images.
func (p *Proxy) noteNamed(r *http.Request) {
	if r.Method != http.MethodPost || !imagePath.MatchString(r.URL.Path) {
		return
	}
	q := r.URL.Query()
	name, tag := cmp.Or(q.Get("fromImage"), q.Get("repo")), q.Get("tag")
	switch {
	case name == "" || tag == "":
	case strings.Contains(tag, ":"): // a pull by digest
		name += "@" + tag
	default:
		name += ":" + tag
	}
	p.noteMade(r.Context(), append(q["t"], name)...)
}

// noteLoaded has the answer to a load read along.
func (p *Proxy) noteLoaded(resp *http.Response) error {
	if loadPath.MatchString(resp.Request.URL.Path) {
		resp.Body = &messages{ReadCloser: resp.Body, each: func(message []byte) {
			name := loaded.FindSubmatch(message)
			if name != nil {
				p.images.noteName(string(name[1]), "")
			}
		}}
	}
	return nil
}

// messages passes an answer on unchanged, and calls each with the beginning of every line.
type messages struct {
	io.ReadCloser
	each    func([]byte)
	message []byte // its beginning; one a line
}

// Read implements io.Reader.
func (a *messages) Read(b []byte) (int, error) {
	n, err := a.ReadCloser.Read(b)
	for _, c := range b[:n] {
		switch {
		case c == '\n':
			a.each(a.message)
			a.message = a.message[:0]
		case len(a.message) < maxLoadMessage:
			a.message = append(a.message, c)
		}
	}
	return n, err
}
