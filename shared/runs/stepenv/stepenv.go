// Package stepenv describes the conditions under which a step produces a result. Reused results and tool
// caches share a result only between steps whose conditions are equal.
package stepenv

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Parts maps the description of each condition, such as "the image", to a text that changes with it.
// The descriptions are in the keys of stored results, and in logs.
type Parts map[string]string

const (
	// Platform describes the host's operating system and CPU architecture.
	Platform = "the platform"
	// SecretPrefix starts the description of each secret.
	SecretPrefix = "secret "
)

// ServiceImage describes the image of a service container.
func ServiceImage(id string) string { return "the image of service " + id }

// ServiceSettings describes the command and the variables of a service container.
func ServiceSettings(id string) string { return "the configuration of service " + id }

// Host is the agent's part of an environment.
type Host struct{ Platform, Pool string }

// HostOf returns the zero Host for nil.
func HostOf(a *ci.Agent) Host {
	if a == nil {
		return Host{}
	}
	return Host{Platform: a.Tags["os"] + "/" + a.Tags["arch"], Pool: cmp.Or(a.Pool, ci.DefaultPool)}
}

// Of returns the environment of a rendered step. For a container, images has the digests of its image and of
// its services' images, with or without their repositories. Of fails if one is missing.
func Of(step *ci.Step, host Host, images []string) (Parts, error) {
	parts := Parts{Platform: host.Platform}
	if step.Executor == ci.ExecutorProcess {
		parts["the pool"] = host.Pool
		parts["the queue"] = step.Queue
		parts["the set of tags"] = fmt.Sprintf("%q", step.Tags)
		return parts, nil
	}
	if len(images) != 1+len(step.Services) || slices.Contains(images, "") {
		return nil, errors.New("its agent has not reported the digests of its images")
	}
	parts["the image"] = digestOf(images[0])
	for i, service := range step.Services {
		parts[ServiceImage(service.ID)] = digestOf(images[i+1])
	}
	return parts, nil
}

func digestOf(image string) string { return image[strings.LastIndexByte(image, '@')+1:] }
