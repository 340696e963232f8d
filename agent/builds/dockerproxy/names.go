package dockerproxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/slipway-ci/slipway/agent/builds/engineapi"
	"github.com/slipway-ci/slipway/agent/builds/imagenames"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
)

// maxNotes bounds the lines that the proxy adds to a step's log.
const maxNotes = 100

// Names locates the record of what image names mean to a step.
type Names struct {
	Dir    string `json:"dir"`
	Record string `json:"record"`
}

// nameTable makes the names that a step's run has set mean that run's images. DESIGN.md has the rules.
// A nil table has no names.
type nameTable struct {
	p      *Proxy
	dir    imagenames.Dir
	id     string
	claims *Claims

	mu sync.Mutex // serializes changes of the record
	// holding serializes the changes of bindings with those of their holds. It precedes mu.
	holding sync.Mutex
}

func newNameTable(p *Proxy) *nameTable {
	if p.cfg.Names == nil {
		return nil
	}
	return &nameTable{p: p, dir: imagenames.Dir(p.cfg.Names.Dir), id: p.cfg.Names.Record, claims: cmp.Or(p.cfg.Claims, new(Claims))}
}

// record returns the step's record for reading. It is empty until the agent has written one.
func (t *nameTable) record() (*imagenames.Record, error) {
	if t == nil {
		return &imagenames.Record{}, nil
	}
	r, err := t.dir.Read(t.id)
	if err != nil {
		return nil, fmt.Errorf("slipway: cannot read the step's image names: %w", err)
	}
	return cmp.Or(r, &imagenames.Record{}), nil
}

// isOpen reports whether the proxy may change a record.
func isOpen(r *imagenames.Record) bool { return r.ID != "" && r.Ended.IsZero() }

func (t *nameTable) update(change func(*imagenames.Record)) error {
	if t == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	r, err := t.record()
	if err != nil || !isOpen(r) {
		return err
	}
	change(r)
	if len(r.Names) > maxImages {
		return fmt.Errorf("slipway: a step can have at most %d image names", maxImages)
	}
	err = t.dir.Write(r)
	if err != nil {
		return fmt.Errorf("slipway: cannot save the step's image names: %w", err)
	}
	return nil
}

// note adds a line to the step's log.
func (t *nameTable) note(format string, args ...any) {
	_ = t.update(func(r *imagenames.Record) { // the request works without the note
		if len(r.Notes) < maxNotes {
			r.Notes = append(r.Notes, fmt.Sprintf(format, args...))
		}
	})
}

// noteUnnamed keeps other steps from deleting images that have no name.
func (t *nameTable) noteUnnamed(ids ...string) error {
	if len(ids) == 0 {
		return nil
	}
	return t.update(func(r *imagenames.Record) {
		r.Unnamed = append(r.Unnamed, ids...)
		r.Unnamed = r.Unnamed[max(len(r.Unnamed)-maxImages, 0):]
	})
}

// origin says how a request has got an image.
type origin struct {
	// pulled is the REPOSITORY@DIGEST of a pull, and platform the one that it has asked for.
	pulled, platform string
	// built means that the request has built the image, and attested that its user has asked for attestations.
	built, attested bool
	// pushed means that the request has also pushed the image under its names.
	pushed bool
}

// content returns what the run has of an image afterwards. known is what it had before, or the zero value.
func (o origin) content(known imagenames.Content, image engineapi.Image) imagenames.Content {
	switch {
	case o.pulled != "": // the engine may have further platforms from other runs
		return known.With(image.PlatformFor(o.platform))
	case o.built:
		content := imagenames.ContentOf(image)
		content.Attested = content.Attested && o.attested
		return content
	default:
		return cmp.Or(known, imagenames.ContentOf(image))
	}
}

// bindFirst binds names to the first of several references that the engine knows. Without one, the names are lost.
func (t *nameTable) bindFirst(ctx context.Context, names []string, from origin, references ...string) error {
	if t == nil || len(names) == 0 {
		return nil
	}
	ctx, cancel := afterRequest(ctx)
	defer cancel()
	err := errors.New("the Docker engine does not have it")
	for _, ref := range references {
		image, failure := t.p.inspect(ctx, ref)
		if failure != nil {
			err = failure
			break
		}
		if image.ID != "" {
			err = t.bind(ctx, names, from, image)
			break
		}
	}
	if err != nil {
		return t.lose(names, err)
	}
	return nil
}

// lose records that a request has set names to an unknown image, and returns the error for its client.
func (t *nameTable) lose(names []string, cause error) error {
	reason := fmt.Sprintf("the image that this run has named %s is lost: %s; run the command again", strings.Join(names, ", "),
		strings.TrimPrefix(cause.Error(), "slipway: "))
	err := t.update(func(r *imagenames.Record) {
		for _, name := range recorded(r, names) {
			r.Names[name] = r.Names[name].Replaced(imagenames.Binding{Lost: reason})
		}
	})
	return errors.Join(&engineError{http.StatusConflict, "slipway: " + reason}, err)
}

// recorded returns those of the names that a record takes.
func recorded(r *imagenames.Record, names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		_, known := r.Names[name]
		return !isOpen(r) || (r.Passive && !known)
	})
}

// bind records that the step has set names, after it has given their image a name of its own.
func (t *nameTable) bind(ctx context.Context, names []string, from origin, image engineapi.Image) error {
	if !imagenames.ValidID(image.ID) {
		return fmt.Errorf("slipway: the Docker engine has reported the invalid image ID %.80q", image.ID)
	}
	t.holding.Lock()
	defer t.holding.Unlock()
	before, err := t.record()
	if err != nil {
		return err
	}
	names = recorded(before, names)
	if len(names) == 0 {
		return nil
	}
	if !slices.Contains(image.RepoTags, before.HoldName(image.ID)) {
		err = t.hold(ctx, image.ID)
	}
	if err != nil {
		return err
	}
	var replaced []string
	err = t.update(func(r *imagenames.Record) {
		r.Contents[image.ID] = from.content(r.Contents[image.ID], image)
		for _, name := range names {
			next := imagenames.Binding{ID: image.ID, Pulled: from.pulled}
			// On the classic store, an ID is no digest, and Buildx pushes with further requests.
			pushed := runimage.Repository(name) + "@" + image.ID
			if from.pushed && slices.Contains(image.RepoDigests, pushed) {
				next.Pushed = pushed
			}
			old := r.Names[name].ID
			r.Names[name] = r.Names[name].Replaced(next)
			if old != "" && !holds(r, old) {
				replaced = append(replaced, before.HoldName(old))
			}
		}
	})
	for _, hold := range replaced {
		// A moved name leaves its image dangling, as Docker does. The end of the attempt removes a hold that remains.
		if t.p.engine.Tag(ctx, image.ID, hold) == nil {
			_ = t.p.engine.Untag(ctx, hold)
		}
	}
	return err
}

// holds reports whether a record needs its hold of an image.
func holds(r *imagenames.Record, id string) bool { return r.Inherits(id) || len(r.NamesOf(id)) > 0 }

// hold gives an image a name that lasts at least as long as the attempt.
func (t *nameTable) hold(ctx context.Context, id string) error {
	r, err := t.record()
	if err != nil || !isOpen(r) {
		return err
	}
	return t.p.engine.Tag(ctx, id, r.HoldName(id))
}

// tagNames returns the distinct names among texts, without IDs, digests and Slipway's own names.
func tagNames(texts ...string) (names []string) {
	for _, text := range texts {
		name := runimage.Name(text)
		if name != "" && !imagenames.Internal(name) && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// missing returns the error for a name whose image the step lacks. Docker pulls a name after a 404, which would
// replace a lost image by another one.
func missing(name string, b imagenames.Binding) error {
	if b.Lost != "" {
		return &engineError{http.StatusConflict, "slipway: " + b.Lost}
	}
	return &engineError{http.StatusNotFound, "No such image: " + name}
}
