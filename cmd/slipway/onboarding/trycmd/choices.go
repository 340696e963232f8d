package trycmd

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

// choices are the arguments and flags of the command.
type choices struct {
	// names has each WORKFLOW and WORKFLOW/JOB.
	names   []string
	command string
	matrix  []string
	secrets []string
	base    string
	list    bool
	noCache bool
}

// check refuses what is wrong whatever the workflows are. It quotes no secret.
func (c *choices) check() error {
	for _, pair := range c.matrix {
		key, _, found := strings.Cut(pair, "=")
		if !found || key == "" {
			return cli.Usagef("--matrix %s: write KEY=VALUE, as in --matrix node=26", render.Text(pair))
		}
	}
	for _, secret := range c.secrets {
		name, _, _ := strings.Cut(secret, "=")
		err := ci.CheckSecretName(name)
		if err != nil {
			return cli.Usagef("--secret takes NAME or NAME=VALUE: %v", err)
		}
	}
	return nil
}

// addTo completes a request. A secret without a value is the variable of that name, or else the tenant's secret.
func (c *choices) addTo(req *pb.StartTryRequest, note func(string, ...any)) {
	req.Selected, req.Matrix, req.NoCache = c.names, c.matrix, c.noCache
	req.SecretValues = map[string][]byte{}
	for _, secret := range c.secrets {
		name, value, given := strings.Cut(secret, "=")
		if !given {
			value, given = os.LookupEnv(name)
			if given {
				note("the secret %s has the value of your variable", name)
			}
		}
		if given {
			req.SecretValues[name] = []byte(value)
		} else {
			req.StoredSecrets = append(req.StoredSecrets, name)
		}
	}
}

// checkAgainst refuses the names and matrix values that select nothing, and lists the right ones.
func (c *choices) checkAgainst(plan *pb.StartTryResponse) error {
	for _, name := range c.names {
		if slices.Contains(plan.GetMatched(), name) {
			continue
		}
		known := slices.Compact(slices.Sorted(slices.Values(plan.GetNames())))
		if len(known) == 0 {
			return cli.Usagef("cannot find %q: there are no workflows here; to run a command, write `slipway try -- COMMAND`", name)
		}
		return cli.Usagef("cannot find the workflow or job %q; name one of:\n  %s", name, strings.Join(mapped(known, render.Text), "\n  "))
	}
	values := map[string][]string{}
	for _, w := range plan.GetWorkflows() {
		for _, job := range w.GetJobs() {
			if job.GetComputesMatrix() { // it may have any value
				return nil
			}
			for key, value := range job.GetMatrix() {
				values[strings.ToLower(key)] = append(values[strings.ToLower(key)], value)
			}
		}
	}
	for _, pair := range c.matrix {
		key, value, _ := strings.Cut(pair, "=")
		if !slices.Contains(values[strings.ToLower(key)], value) {
			return cli.Usagef("no job has the matrix value %s; %s", render.Text(pair), describeMatrices(values))
		}
	}
	return nil
}

func describeMatrices(values map[string][]string) string {
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(values)) {
		for _, value := range slices.Compact(slices.Sorted(slices.Values(values[key]))) {
			pairs = append(pairs, fmt.Sprintf("\n  %s=%s", render.Text(key), render.OneLine(value)))
		}
	}
	if len(pairs) == 0 {
		return "none has a matrix"
	}
	return "name one of:" + strings.Join(pairs, "")
}

func mapped(texts []string, fn func(string) string) (out []string) {
	for _, text := range texts {
		out = append(out, fn(text))
	}
	return out
}

// checkSubmodules refuses a try that would not test the user's changes. A GitHub Actions job fetches submodules from their origins.
func checkSubmodules(edited []string, plan *pb.StartTryResponse) error {
	for _, w := range plan.GetWorkflows() {
		if len(edited) > 0 && w.GetState() == stateSelected && ci.ActionsPath(w.GetFile()) != "" {
			return cli.Usagef("cannot try %s: the submodule %s has uncommitted changes, which its jobs would not get; "+
				"commit and push them in the submodule, or stash them", render.Text(w.GetFile()), render.Text(edited[0]))
		}
	}
	return nil
}

// eventOf names the event of a run for a person.
func eventOf(w *pb.TryWorkflow) string {
	return strings.ReplaceAll(w.GetEvent(), "_", " ")
}
