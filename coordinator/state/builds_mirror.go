package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
)

func init() { addOp[UpdateImageMirror](6) }

const (
	defaultMirrorBytes    = 50 << 30
	maxMirroredRegistries = 50
	maxMirrorWord         = 255
)

// ImageMirror has the settings of the cluster's mirror of public images.
type ImageMirror struct {
	Enabled    bool
	MaxBytes   int64
	Registries []MirroredRegistry `json:",omitempty"` // by name
}

// MirroredRegistry is a registry whose public images are mirrored.
type MirroredRegistry struct {
	Name     string     // HOST[:PORT], as in the names of images
	URL      string     `json:",omitempty"` // see Endpoint
	CACert   string     `json:",omitempty"` // PEM
	Username string     `json:",omitempty"`
	Password *ci.Sealed `json:",omitempty"`
}

// The table has at most one row, under the empty key.
var imageMirrorTable = register(tableSpec[string, *ImageMirror]{
	name: "imagemirror", field: func(t *tables) **table[string, *ImageMirror] { return &t.imageMirror },
	less: cmp.Less[string], key: func(*ImageMirror) string { return "" },
})

// ImageMirrorOf returns the settings in a view, or the defaults. The caller must not change their list.
func ImageMirrorOf(v *View) ImageMirror {
	m, ok := v.t.imageMirror.get("")
	if ok {
		return *m
	}
	return ImageMirror{Enabled: true, MaxBytes: defaultMirrorBytes, Registries: []MirroredRegistry{{Name: "docker.io"}}}
}

// Registry returns the listed registry with a name.
func (m ImageMirror) Registry(name string) (MirroredRegistry, bool) {
	for _, r := range m.Registries {
		if r.Name == name {
			return r, true
		}
	}
	return MirroredRegistry{}, false
}

// Endpoint returns the URL at which coordinators reach the registry.
func (r MirroredRegistry) Endpoint() string {
	if r.URL == "" && r.Name == "docker.io" {
		return "https://registry-1.docker.io"
	}
	return cmp.Or(r.URL, "https://"+r.Name)
}

// PasswordPurpose is the purpose with which Password is sealed, without a tenant. It ties the password to the endpoint.
func (r MirroredRegistry) PasswordPurpose() string {
	return "the image mirror's password for " + r.Endpoint()
}

const mirrorHostPattern = `[a-z0-9]+((\.|-+)[a-z0-9]+)*(:[0-9]{1,5})?`

var (
	mirrorName = lazyregexp.New(`^` + mirrorHostPattern + `$`)
	mirrorURL  = lazyregexp.New(`^https?://` + mirrorHostPattern + `$`)
	mirrorUser = lazyregexp.New(`^[^\s\pC:]*$`)
)

func (r MirroredRegistry) check() error {
	// Docker takes a first element without a dot or a port for a user of Docker Hub.
	validName := len(r.Name) <= maxMirrorWord && mirrorName.MatchString(r.Name) && strings.ContainsAny(r.Name, ".:")
	switch {
	case !validName:
		return ci.FieldErrorf(ci.Invalid, "name", "a registry's name must be HOST or HOST:PORT in lower case, such as ghcr.io")
	case r.Name == ci.RegistryHost:
		return ci.FieldErrorf(ci.Invalid, "name", "%s is the cluster's own registry", r.Name)
	case r.Name == "index.docker.io":
		return ci.FieldErrorf(ci.Invalid, "name", "use the name docker.io for Docker Hub")
	case len(r.URL) > maxMirrorWord || !mirrorURL.MatchString(r.Endpoint()):
		return ci.FieldErrorf(ci.Invalid, "url", "a registry's URL must be like https://registry.example.com:5000, without a login or a path")
	case len(r.CACert) > ci.MaxSecretSize:
		return ci.FieldErrorf(ci.Invalid, "ca_pem", "the CA certificates may have at most %d KiB", ci.MaxSecretSize>>10)
	case len(r.Username) > maxMirrorWord || !mirrorUser.MatchString(r.Username):
		return ci.FieldErrorf(ci.Invalid, "username", "the user name must be one word of at most %d bytes, without a colon", maxMirrorWord)
	case (r.Username == "") != (r.Password == nil):
		return ci.FieldErrorf(ci.Invalid, "password", "a login needs both a user name and a password")
	}
	return nil
}

// UpdateImageMirror changes the mirror's settings. Empty fields change nothing.
type UpdateImageMirror struct {
	Enable   bool              `json:",omitempty"`
	Disable  bool              `json:",omitempty"`
	MaxBytes int64             `json:",omitempty"`
	Add      *MirroredRegistry `json:",omitempty"` // replaces the one with the same name
	Remove   string            `json:",omitempty"`
}

// Name returns "image.mirror".
func (*UpdateImageMirror) Name() string { return "image.mirror" }

func (o *UpdateImageMirror) apply(x *tx) error {
	before := ImageMirrorOf(x.view())
	_, listed := before.Registry(o.Remove)
	if o.Remove != "" && !listed {
		return ci.FieldErrorf(ci.NotFound, "remove_registry", "the registry %q is not mirrored", ci.Cut(o.Remove, maxMirrorWord))
	}
	after := ImageMirror{Enabled: (before.Enabled || o.Enable) && !o.Disable, MaxBytes: before.MaxBytes}
	if o.MaxBytes > 0 {
		after.MaxBytes = o.MaxBytes
	}
	after.Registries = slices.DeleteFunc(slices.Clone(before.Registries), o.changes)
	if o.Add != nil {
		err := o.Add.check()
		if err != nil {
			return err
		}
		after.Registries = append(after.Registries, *o.Add)
	}
	if len(after.Registries) > maxMirroredRegistries {
		return ci.Errorf(ci.Exhausted, "the cluster can mirror at most %d registries; remove one first", maxMirroredRegistries)
	}
	slices.SortFunc(after.Registries, func(a, b MirroredRegistry) int { return cmp.Compare(a.Name, b.Name) })
	x.t.imageMirror.put("", &after)
	x.record(ci.AuditEntry{Before: o.describe(before), After: o.describe(after)}, false)
	return nil
}

func (o *UpdateImageMirror) changes(r MirroredRegistry) bool {
	return r.Name == o.Remove || (o.Add != nil && r.Name == o.Add.Name)
}

// describe leaves out the registries that the op does not change, because an audit entry is short.
func (o *UpdateImageMirror) describe(m ImageMirror) string {
	parts := []string{fmt.Sprintf("enabled: %t, limit: %d bytes", m.Enabled, m.MaxBytes)}
	for _, r := range m.Registries {
		if o.changes(r) {
			parts = append(parts, fmt.Sprintf("%s at %s (login: %s, own CA: %t)", r.Name, r.Endpoint(), cmp.Or(r.Username, "none"), r.CACert != ""))
		}
	}
	return strings.Join(parts, "; ")
}
