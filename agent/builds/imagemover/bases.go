package imagemover

import (
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/builds/dockerfile"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
)

var fromOption = lazyregexp.New(`(?i)\bfrom=([^\s,]+)`)

// ReadBy returns those of the images that a Dockerfile can read. A variable in a name may stand for any rest of it.
func ReadBy(text string, images []ci.InheritedImage) []ci.InheritedImage {
	var refs []string
	for _, stage := range dockerfile.Parse(text).Stages {
		refs = append(refs, stage.Base)
		for _, in := range stage.Instructions {
			for _, match := range fromOption.FindAllStringSubmatch(in.Text, -1) {
				refs = append(refs, match[1])
			}
		}
	}
	return slices.DeleteFunc(slices.Clone(images), func(image ci.InheritedImage) bool {
		return !slices.ContainsFunc(refs, func(ref string) bool { return canMean(ref, image.Result.Name) })
	})
}

func canMean(ref, name string) bool {
	ref = strings.NewReplacer(`"`, "", `'`, "").Replace(ref)
	start, _, hasVariable := strings.Cut(ref, "$")
	if !hasVariable {
		return runimage.Name(ref) == name
	}
	spellings := []string{name, "library/" + name, "docker.io/" + name, "docker.io/library/" + name}
	return slices.ContainsFunc(spellings, func(spelling string) bool { return strings.HasPrefix(spelling, start) })
}
