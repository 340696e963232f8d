package submit

import (
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	maxLabels     = 16
	maxLabelValue = 256 // bytes
)

var labelKey = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9._/-]{0,62}$`)

// CheckLabels returns a ci.Invalid error unless a run can have these labels.
func CheckLabels(labels map[string]string) error {
	if len(labels) > maxLabels {
		return ci.FieldErrorf(ci.Invalid, "labels", "%d labels are too many; the limit is %d", len(labels), maxLabels)
	}
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		value := labels[key]
		if !labelKey.MatchString(key) {
			return ci.FieldErrorf(ci.Invalid, "labels",
				"invalid label key %q: use up to 63 letters, digits and the characters ._/-, starting with a letter or digit", ci.Cut(key, 80))
		}
		if len(value) > maxLabelValue || strings.ContainsFunc(value, unicode.IsControl) {
			return ci.FieldErrorf(ci.Invalid, "labels", "the value of label %s must be one line of at most %d bytes", key, maxLabelValue)
		}
	}
	return nil
}
