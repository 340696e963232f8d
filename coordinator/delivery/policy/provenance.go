package policy

import (
	"cmp"
	"fmt"

	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

func (in *Promotion) provenance(ref string) policy.Condition {
	const remedy = "merge the change and promote the release that is built from it"
	r := in.Release
	from := cmp.Or(r.Ref, "an unknown ref")
	switch {
	case r.Uploaded:
		return unmet(policy.GateProvenance, remedy, "the release was built from files that a user supplied, not by its release workflow")
	case !r.Built:
		return unmet(policy.GateProvenance, remedy, "the release was not built by this cluster")
	case len(r.Manual) > 0 && !in.Rollback: // a rollback restores what has passed the gates
		why := r.Manual[0].String()
		if more := len(r.Manual) - 1; more > 0 {
			why += fmt.Sprintf(" (and %d more)", more)
		}
		return unmet(policy.GateProvenance, "promote a release from a run without manual input", "the release's run had manual input: %s", why)
	case r.ForeignSource != "" && !in.Rollback:
		return unmet(policy.GateProvenance, "promote a release from the service's own repository", "%s", r.ForeignSource)
	case r.ForeignTag != "" && !in.Rollback:
		return unmet(policy.GateProvenance, "have the owner push the tag again and rebuild, or ask a tenant admin to run `slipway image assign`",
			"%s", r.ForeignTag)
	case in.NewCallerOf != "" && !in.Rollback:
		return unmet(policy.GateProvenance, fmt.Sprintf("add %s to allow in the service file of %s", in.Service, in.NewCallerOf),
			"the release would newly call %s, which belongs to another repository", in.NewCallerOf)
	case in.NewSecretOf != "" && !in.Rollback:
		return unmet(policy.GateProvenance, fmt.Sprintf("a tenant admin can run `slipway promote %s`", in.Environment),
			"the release would newly get a secret of %s, which belongs to another repository", in.NewSecretOf)
	case ref == "":
		return met(policy.GateProvenance, "built by this cluster")
	case !r.Protected:
		return unmet(policy.GateProvenance, remedy, "the release was not built by a protected run (%s)", from)
	case ref != policy.RefProtected && r.Unlinked:
		return unmet(policy.GateProvenance, restoreAccess, "cannot check that %s is the default branch: the repository is no longer linked", from)
	case ref != policy.RefProtected && !r.DefaultBranch:
		return unmet(policy.GateProvenance, remedy, "the release was built from %s, not from the default branch", from)
	}
	return met(policy.GateProvenance, "built from protected ref %s", from)
}
