package docker

import (
	"context"
	"slices"

	"github.com/distribution/reference"

	"github.com/slipway-ci/slipway/agent/builds/imagenames"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
)

// The engine has one image store for all tenants. A restricted step may use a cached image in
// two cases only: the registry has given that image to an anonymous pull or to the step's own
// login, or the operator has put it on the host. In all other cases the agent pulls first,
// which downloads no layers if the registry grants access.

// pullProof names who has pulled from a repository: everyone, or one login of one tenant.
// It is empty for the host's login, which proves nothing for a restricted step.
func pullProof(s runtime.Spec, repo reference.Named, with login) string {
	switch {
	case with.encoded == "":
		return repo.Name()
	case with.tenant:
		return repo.Name() + " " + string(s.Tenant) + " " + with.user
	default:
		return ""
	}
}

// proveAccess asks the registry for the manifest of a step's image with the step's login, and returns the pullProof.
func (r *Runtime) proveAccess(ctx context.Context, s runtime.Spec) (proof string, err error) {
	named, err := reference.ParseDockerRef(s.Image)
	if err != nil {
		return "", pullProblem(err)
	}
	with := loginFor(ctx, s, reference.Domain(named))
	bounded, cancel := context.WithTimeout(ctx, pullStall)
	defer cancel()
	_, err = r.api().DistributionInspect(bounded, named.String(), with.encoded)
	if ctx.Err() != nil {
		return "", context.Cause(ctx)
	}
	if err != nil {
		return "", explainPull(s.Image, named, with, err)
	}
	return pullProof(s, named, with), nil
}

// mayUse reports whether a step may use a cached image without asking its registry.
func (r *Runtime) mayUse(s runtime.Spec, img localImage) bool {
	if ofOtherTenant(s, img) {
		return false
	}
	if !s.Restricted {
		return true
	}
	named, err := reference.ParseNormalizedNamed(s.Image)
	if err != nil || !slices.Contains(img.names, familiar(s.Image)) {
		return false // the engine also resolves IDs and their prefixes
	}
	if imagenames.Internal(familiar(s.Image)) {
		return false
	}
	record := r.ledger.record(img.id)
	if slices.Contains(record.PulledBy, pullProof(s, named, login{})) ||
		slices.Contains(record.PulledBy, pullProof(s, named, tenantLogin(s, reference.Domain(named)))) {
		return true
	}
	fromRegistry := img.digest != img.id
	return !fromRegistry && !slices.Contains(record.NamedBySteps, familiar(s.Image))
}

// Named records the names that a step has given to images, so that restricted steps do not
// take those for the operator's. Each name has the id that it had before, as for Used.
func (r *Runtime) Named(ctx context.Context, before map[string]string) error {
	ctx, cancel := context.WithTimeout(ctx, usedTimeout)
	defer cancel()
	for name, old := range before {
		switch i, err := r.api().ImageInspect(ctx, name); {
		case err == nil && i.ID != old:
			r.ledger.noteNamed(i.ID, name)
		case ctx.Err() != nil:
			return infra(ctx.Err(), "inspect image %s", name)
		}
	}
	return nil
}

// record returns a copy of what is known of an image.
func (b *imageLedger) record(id string) imageRecord {
	b.mu.Lock()
	defer b.mu.Unlock()
	if r := b.images[id]; r != nil {
		return *r
	}
	return imageRecord{}
}

// notePull records a pullProof.
func (b *imageLedger) notePull(id, proof string) {
	b.note(id, proof, func(r *imageRecord) *[]string { return &r.PulledBy })
}

// noteNamed records that a step has built, loaded or tagged an image under a name.
func (b *imageLedger) noteNamed(id, name string) {
	b.note(id, familiar(name), func(r *imageRecord) *[]string { return &r.NamedBySteps })
}

func (b *imageLedger) note(id, entry string, list func(*imageRecord) *[]string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.images[id] == nil {
		b.images[id] = &imageRecord{Seen: b.now()}
	}
	if l := list(b.images[id]); entry != "" && !slices.Contains(*l, entry) {
		*l = append(slices.Clip(*l), entry) // copies of the record keep their list
		b.save()
	}
}
