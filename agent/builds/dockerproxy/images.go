package dockerproxy

import (
	"maps"
	"sync"
)

// Limits on the image names recorded for one step. The engine accepts no name longer than maxImageName.
const (
	maxImages    = 1000
	maxImageName = 512
)

// Images holds the names of the images that a step created or used, or tried to. Each value is the ID that the name
// had before the step set it. If the name still has that ID, the request may have failed and the image may not be the
// step's. The value is empty if the name was new, or if the step created a container from the image.
type Images map[string]string

// images tracks a step's images. Images get no labels, so only their names show which step used them.
type images struct {
	mu    sync.Mutex
	names Images
	named Images // those that the step has named, with the id from before its first try
}

// Images returns the images that the step has created or used.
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
