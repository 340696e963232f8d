package actionsrunner

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/actions/actionsexpr"
)

type object = map[string]any

// scalar is a string, number or boolean of a file, as text. It may hold expressions.
type scalar string

// UnmarshalJSON implements json.Unmarshaler.
func (s *scalar) UnmarshalJSON(data []byte) error {
	var value any
	if err := json.Unmarshal(data, &value); err != nil {
		return err
	}
	if actionsexpr.IsCollection(value) {
		return errors.New("found a list or mapping in place of a single value")
	}
	*s = scalar(actionsexpr.Text(value))
	return nil
}

// definition is a job, or what its workflow defines for all jobs. Each value of type any is a
// mapping, or an expression that gives one.
type definition struct {
	Env, Defaults, Container, Services any
	Steps                              []*step
	Outputs                            map[string]string
	EnvironmentURL                     string `json:"environment-url"`
}

// step is a step of the job or of one use of a composite action.
type step struct {
	ID, If, Name, Uses, Shell scalar
	Run                       *scalar
	Env, With                 any
	Dir                       scalar `json:"working-directory"`
	ContinueOnError           scalar `json:"continue-on-error"`
	Timeout                   scalar `json:"timeout-minutes"`

	Background bool
	Parallel   []*step
	Wait       []string
	WaitAll    bool `json:"wait-all"`
	Cancel     string

	// contextName is github.action.
	contextName string
	// action is nil for a script, and for a local action until its step starts.
	action *action
	// saved holds the STATE_ variables for the action's later stages.
	saved map[string]string
}

// convert stores a decoded value in a typed one, which keeps the members that value lacks.
func convert(value, out any) error {
	data, err := json.Marshal(value)
	if err == nil {
		err = json.Unmarshal(data, out)
	}
	if mismatch, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return fmt.Errorf("%s cannot be of type %s", cmp.Or(strings.ToLower(mismatch.Field), "the value"), mismatch.Value)
	}
	return err
}

// evaluate fills in the expressions in the value of a key, and stores the result in out.
func evaluate(scope actionsexpr.Scope, key string, value, out any) error {
	value, err := scope.Fill(value)
	if err == nil && value != nil && value != "" {
		err = convert(value, out)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", key, err)
	}
	return nil
}

// evaluateVariables evaluates a key such as env or with.
func evaluateVariables(scope actionsexpr.Scope, key string, value any) (map[string]string, error) {
	var values map[string]scalar
	err := evaluate(scope, key, value, &values)
	texts := make(map[string]string, len(values))
	for name, text := range values {
		texts[name] = string(text)
	}
	return texts, err
}

// merged returns the union of variables. A later one wins.
func merged(layers ...map[string]string) map[string]string {
	all := map[string]string{}
	for _, layer := range layers {
		maps.Copy(all, layer)
	}
	return all
}

func contextOf(values map[string]string, caseSensitive bool) *actionsexpr.Object {
	o := &actionsexpr.Object{CaseSensitive: caseSensitive}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		o.Set(name, values[name])
	}
	return o
}

func memberText(o *actionsexpr.Object, name string) string {
	value, _ := o.Get(name)
	return actionsexpr.Text(value)
}

var notInContextName = regexp.MustCompile(`[^\w-]`)

// nameSteps sets github.action for the job's steps: the id, or a name such as __run_2.
func nameSteps(steps []*step) {
	counts := map[string]int{}
	for _, s := range steps {
		if s.controls() {
			continue
		}
		if s.ID != "" {
			s.contextName = string(s.ID)
			continue
		}
		name := "run"
		switch {
		case s.action != nil && !strings.HasPrefix(string(s.Uses), actions.SelfPrefix):
			name = cmp.Or(s.action.repository, strings.TrimPrefix(string(s.Uses), dockerScheme))
		case s.Uses != "":
			name = "self"
		}
		s.contextName = "__" + notInContextName.ReplaceAllString(name, "_")
		counts[name]++
		if counts[name] > 1 {
			s.contextName += "_" + strconv.Itoa(counts[name])
		}
	}
}
