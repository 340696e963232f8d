package ci

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// InputKind says how a person made a run differ from what its workflow file does by itself.
type InputKind string

// The kinds of manual input.
const (
	InputParams      InputKind = "params"       // parameters other than the defaults, at the start
	InputEnvironment InputKind = "environment"  // a selected environment
	InputSkip        InputKind = "skip"         // steps that were skipped or not selected
	InputRetryParams InputKind = "retry_params" // parameters of a retry
	InputRetryEnv    InputKind = "retry_env"    // variables of a retry
	InputRetryAlone  InputKind = "retry_alone"  // a retry of a step whose needs did not pass
	InputFields      InputKind = "fields"       // values other than the defaults, at a block step
	InputShell       InputKind = "shell"        // a shell in a running step
)

const (
	maxInputText  = 1 << 10 // bytes of ManualInput.What
	maxInputValue = 100     // bytes of one value in it
)

// ManualInput is one entry of a run's record of who supplied what.
type ManualInput struct {
	Kind InputKind
	By   Actor
	// What completes a sentence that starts with By. It has the names of variables, never their values.
	What string
	// Step is the block step of InputFields.
	Step string `json:",omitempty"`
	// Run is set if the input was given to another run, which this one follows or waited for.
	Run RunID `json:",omitempty"`
	// FreeText is set if a value is not limited by options, a pattern or a type of the workflow file.
	FreeText bool `json:",omitempty"`
	// Admin is set if By was known to be an admin of the run's tenant.
	Admin bool      `json:",omitempty"`
	At    time.Time `json:",omitzero"`
}

// String returns a text such as `ada set the parameter base="x"`.
func (in ManualInput) String() string {
	text := in.By.Name + " " + in.What
	if in.Run != "" {
		text += " in run " + string(in.Run)
	}
	return text
}

// Unchecked reports whether the input has a value that neither the workflow file nor an admin has limited.
func (in ManualInput) Unchecked() bool { return in.FreeText && !in.Admin }

// FreeText reports whether the parameter accepts any text.
func (p *Param) FreeText() bool {
	return p.Type == ParamString && len(p.Options) == 0 && p.Pattern == ""
}

// NonDefault returns the values that differ from the defaults of their parameters.
func NonDefault(params []Param, values map[string]string) map[string]string {
	changed := map[string]string{}
	for _, p := range params {
		if value, ok := values[p.Name]; ok && (p.Default == nil || *p.Default != value) {
			changed[p.Name] = value
		}
	}
	return changed
}

// FreeTextNames returns the names among values whose parameters accept any text.
func FreeTextNames(params []Param, values map[string]string) (names []string) {
	for i := range params {
		if _, ok := values[params[i].Name]; ok && params[i].FreeText() {
			names = append(names, params[i].Name)
		}
	}
	return names
}

// ChosenParams returns the parameters of a run that differ from the defaults and from those of its environment.
func (r *Run) ChosenParams() map[string]string {
	params := slices.Clone(r.Workflow.Params)
	if env := r.Workflow.Environment(r.Environment); env != nil {
		for i := range params {
			if value, ok := env.Params[params[i].Name]; ok {
				params[i].Default = &value
			}
		}
	}
	return NonDefault(params, r.Params)
}

// ManualInputs returns who supplied what to the run, oldest first. A run that an older
// release created has no record, so its entries are derived from what it still stores.
func (r *Run) ManualInputs() []ManualInput {
	if len(r.Manual) > 0 {
		return r.Manual
	}
	list := r.startInputs()
	for i, s := range r.Steps {
		override := s.Override
		// A need that was retried since says nothing about what the step ran after.
		override.Alone = override.Alone && slices.ContainsFunc(r.Workflow.Steps[i].Needs, func(id string) bool {
			if slices.Contains(r.Workflow.Steps[i].AllowFailure, id) {
				return false
			}
			need := r.Step(id)
			return need.State.Terminal() && !need.State.Satisfies() && (s.StartedAt.IsZero() || !need.FinishedAt.After(s.StartedAt))
		})
		found := r.RetryInputs(i, override)
		if s.SkipNote != "" {
			found = append(found, SkipInput(s.SkippedBy, s.ID))
		}
		if len(s.Approvals) > 0 {
			found = append(found, FieldInputs(s.Approvals[0].By, &r.Workflow.Steps[i], s.Approvals[0].Fields)...)
		}
		for _, in := range found {
			if in.At = s.FinishedAt; !slices.ContainsFunc(list, in.Repeats) {
				list = append(list, in)
			}
		}
	}
	return list
}

// Repeats reports whether two entries differ at most in their time.
func (in ManualInput) Repeats(other ManualInput) bool {
	in.At = other.At
	return in == other
}

// startInputs returns what the user who started the run chose. An event chooses only what the workflow file says.
func (r *Run) startInputs() (list []ManualInput) {
	if r.Event() != OnDispatch {
		return nil
	}
	add := func(kind InputKind, free bool, what string) {
		list = append(list, ManualInput{Kind: kind, By: r.CreatedBy, What: Cut(what, maxInputText), FreeText: free, At: r.CreatedAt})
	}
	if chosen := r.ChosenParams(); len(chosen) > 0 {
		add(InputParams, len(FreeTextNames(r.Workflow.Params, chosen)) > 0, "set "+describeValues("parameter", chosen))
	}
	if r.Environment != "" {
		add(InputEnvironment, false, "selected the environment "+r.Environment)
	}
	if len(r.Only) > 0 && len(r.Only) < len(r.Workflow.Steps) {
		add(InputSkip, false, "selected only "+counted("step", r.Only))
	}
	if len(r.Skip) > 0 {
		add(InputSkip, false, "skipped "+counted("step", r.Skip))
	}
	return list
}

// RetryInputs returns the entries for a retry of step i with an override.
func (r *Run) RetryInputs(i int, o Override) (list []ManualInput) {
	add := func(kind InputKind, free bool, what string) {
		list = append(list, ManualInput{Kind: kind, By: o.By, What: Cut(what, maxInputText), FreeText: free})
	}
	if len(o.Params) > 0 {
		add(InputRetryParams, len(FreeTextNames(r.Workflow.Params, o.Params)) > 0, "retried with "+describeValues("parameter", o.Params))
	}
	if len(o.Env) > 0 {
		add(InputRetryEnv, true, "retried with "+counted("variable", slices.Sorted(maps.Keys(o.Env))))
	}
	def := &r.Workflow.Steps[i]
	unmet := func(need string) bool {
		return !r.Step(need).State.Satisfies() && !slices.Contains(def.AllowFailure, need)
	}
	if o.Alone && slices.ContainsFunc(def.Needs, unmet) {
		add(InputRetryAlone, false, "retried step "+def.ID+" although a step before it did not pass")
	}
	return list
}

// SkipInput returns the entry for a step or group that a user skipped after the start.
func SkipInput(by Actor, step string) ManualInput {
	return ManualInput{Kind: InputSkip, By: by, What: "skipped step " + step}
}

// FieldInputs returns the entry for the fields of a block step, or none if all have their defaults.
func FieldInputs(by Actor, block *Step, values map[string]string) []ManualInput {
	chosen := NonDefault(block.Block.Fields, values)
	if len(chosen) == 0 {
		return nil
	}
	return []ManualInput{{
		Kind: InputFields, By: by, Step: block.ID, FreeText: len(FreeTextNames(block.Block.Fields, chosen)) > 0,
		What: Cut("approved step "+block.ID+" with "+describeValues("field", chosen), maxInputText),
	}}
}

// InputsFor returns the run's manual input as it is recorded in a run of a tenant that depends on it.
// Another tenant learns who supplied input, but not what.
func (r *Run) InputsFor(tenant TenantID) (list []ManualInput) {
	for _, in := range r.ManualInputs() {
		if in.Run == "" {
			in.Run = r.ID
		}
		if tenant != r.Tenant {
			in.What, in.Step, in.Admin = "supplied input", "", false
		}
		if !slices.ContainsFunc(list, in.Repeats) {
			list = append(list, in)
		}
	}
	return list
}

func describeValues(noun string, values map[string]string) string {
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(values)) {
		pairs = append(pairs, fmt.Sprintf("%s=%q", name, Cut(values[name], maxInputValue)))
	}
	return counted(noun, pairs)
}

func counted(noun string, items []string) string {
	if len(items) > 1 {
		noun += "s"
	}
	return "the " + noun + " " + strings.Join(items, ", ")
}
