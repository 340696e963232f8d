package actionsrunner

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/slipway-ci/slipway/agent/identity/mask"
	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/runs/stepenv"
)

const (
	pathCondition   = "GITHUB_PATH"
	tokenCondition  = stepenv.SecretPrefix + "GITHUB_TOKEN"
	maskedCondition = stepenv.SecretPrefix + "data from add-mask"
)

// toolConditions reports to the job's tool caches what only the runner knows: the service containers, the
// toolchains that actions have set up, and the secrets that steps have obtained. It is safe for concurrent use.
type toolConditions struct {
	file  string // empty without tool caches
	token string

	mu     sync.Mutex
	parts  stepenv.Parts
	masked map[string]bool
	err    error
}

func newToolConditions(file, token string) *toolConditions {
	return &toolConditions{file: file, token: token, parts: stepenv.Parts{}, masked: map[string]bool{}}
}

// update applies a change. It returns the first failure to report one, after which no process may start.
func (c *toolConditions) update(change func()) error {
	if c.file == "" {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
	digests := stepenv.Parts{}
	for name, value := range c.parts {
		digests[name] = id.Hash(value)
	}
	if len(c.masked) > 0 {
		digests[maskedCondition] = id.Hash(fmt.Sprintf("%q", slices.Sorted(maps.Keys(c.masked))))
	}
	data, _ := json.Marshal(digests) // strings always encode
	err := atomicfile.WriteUnsynced(c.file, data, 0o644)
	if err != nil && c.err == nil {
		c.err = fmt.Errorf("cannot update the conditions of the tool caches: %w", err)
	}
	return c.err
}

func (c *toolConditions) addService(name, image string, s containerSpec) error {
	return c.update(func() {
		c.parts[stepenv.ServiceImage(name)] = image
		c.parts[stepenv.ServiceSettings(name)] = fmt.Sprintf("%q %q %q %q", s.Entrypoint, s.Command, s.Env, s.Options)
	})
}

// addMask ignores the forms of the job's token, which actions/checkout and actions/cache mask in every job.
func (c *toolConditions) addMask(value string) {
	_ = c.update(func() { // the next process reports a failure
		if value != "" && mask.New(c.token).String(value) == value {
			c.masked[value] = true
		}
	})
}

// setPaths ignores directories below temp, because actions give them random names.
func (c *toolConditions) setPaths(paths []string, temp string) error {
	stable := slices.DeleteFunc(slices.Clone(paths), func(dir string) bool { return strings.HasPrefix(dir, temp+"/") })
	return c.update(func() { c.parts[pathCondition] = strings.Join(stable, ":") })
}

// addScript counts the job's token as a secret once the workflow has passed it to a script, which may keep it in a file.
func (c *toolConditions) addScript(script string, env map[string]string) error {
	texts := slices.AppendSeq([]string{script}, maps.Values(env))
	if !slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(text, c.token) }) {
		return nil
	}
	return c.update(func() { c.parts[tokenCondition] = c.token })
}
