package configdiff

import (
	"fmt"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// Images returns the changed images of a promotion as settings, each followed by the commits behind it.
func Images(images []promotion.ImageChange) (changes []Change) {
	for _, image := range images {
		key := visible("from." + strings.TrimPrefix(image.Name, ci.RegistryHost+"/"))
		change := Change{Key: key}
		if image.To != "" {
			change.To = new(visible(image.To))
		}
		if image.From != "" {
			change.From = new(visible(image.From))
		}
		changes = append(changes, change)
		for _, c := range image.Commits {
			changes = append(changes, Change{Key: fmt.Sprintf("%s.%.7s", key, c.SHA), To: new(visible(c.Subject + " (" + c.Author + ")"))})
		}
	}
	return changes
}

// upload describes the source of a release that was built from a user's files, or returns "".
func upload(r *service.Release) string {
	p := r.Provenance
	if p == nil || p.Source.Archive == "" {
		return ""
	}
	return fmt.Sprintf("files that %s uploaded to run %s; no repository has confirmed them", r.CreatedBy.Name, p.Run)
}
