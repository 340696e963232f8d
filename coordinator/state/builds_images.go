package state

import (
	"fmt"

	"github.com/slipway-ci/slipway/shared/ci"
)

func init() {
	addOp[SetImageQuota](4)
	addOp[RecordImageChange](4)
}

// SetImageQuota limits the bytes that a tenant keeps in the registry. Zero is the cluster's default.
type SetImageQuota struct {
	Tenant ci.TenantID
	Bytes  int64
}

// Name returns "image.quota".
func (*SetImageQuota) Name() string { return "image.quota" }

func (o *SetImageQuota) apply(x *tx) error {
	old, ok := x.t.tenants.get(o.Tenant)
	if !ok {
		return ci.FieldErrorf(ci.NotFound, "tenant", "there is no tenant %q", o.Tenant)
	}
	if err := checkImageQuota(o.Bytes); err != nil {
		return err
	}
	if old.ImageQuota == o.Bytes {
		return nil
	}
	t := *old
	t.ImageQuota = o.Bytes
	x.t.tenants.put(t.ID, &t)
	x.changes.tenants[t.ID] = struct{}{}
	x.record(ci.AuditEntry{Tenant: t.ID, Before: describeImageQuota(old.ImageQuota), After: describeImageQuota(t.ImageQuota)}, false)
	return nil
}

func checkImageQuota(bytes int64) error {
	if bytes < 0 {
		return ci.FieldErrorf(ci.Invalid, "quota_bytes", "the image quota cannot be negative; 0 selects the cluster's default")
	}
	return nil
}

func describeImageQuota(bytes int64) string {
	switch {
	case bytes == 0:
		return "the default image quota"
	case bytes%(1<<20) == 0:
		return fmt.Sprintf("%d MiB of images", bytes>>20)
	}
	return fmt.Sprintf("%d bytes of images", bytes)
}

// RecordImageChange audits a change in the registry, whose data is in the bucket.
type RecordImageChange struct {
	Tenant        ci.TenantID
	Action        string // image.push, image.move, image.delete, image.collect
	Before, After string
	Run           ci.RunID `json:",omitempty"`
}

// Name returns "audit.image".
func (*RecordImageChange) Name() string { return "audit.image" }

func (o *RecordImageChange) apply(x *tx) error {
	x.record(ci.AuditEntry{Action: ci.Cut(o.Action, MaxRefusal), Tenant: o.Tenant, Run: o.Run, Before: o.Before, After: o.After}, true)
	return nil
}
