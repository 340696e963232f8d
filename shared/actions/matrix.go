package actions

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/actions/actionsexpr"
	"github.com/slipway-ci/slipway/shared/ci"
)

// computed reports whether a job's combinations depend on expressions, and so are not known before the run.
func computed(job *ci.ActionsJob) bool { return hasExpression(job.Strategy) }

// combinations evaluates a job's strategy. A job without a matrix has one combination.
func combinations(job *ci.ActionsJob, s scope) ([]ci.ActionsFrame, error) {
	if job.Strategy == "" {
		return []ci.ActionsFrame{{Job: job.ID}}, nil
	}
	v, err := s.document(job.Strategy)
	if err != nil {
		return nil, err
	}
	strategy, _ := v.(object)
	matrix, ok := strategy["matrix"].(object)
	if !ok {
		return nil, fmt.Errorf("the matrix must be a mapping, not %s", brief(encode(strategy["matrix"])))
	}
	frame := ci.ActionsFrame{Job: job.ID}
	switch text := strings.ToLower(actionsexpr.Text(strategy["fail-fast"])); text {
	case "", "true", "false":
		frame.FailFast = text != "false"
	default:
		return nil, fmt.Errorf("fail-fast must be true or false, not %q", brief(text))
	}
	parallel := actionsexpr.Number(strategy["max-parallel"])
	if parallel < 0 || parallel != math.Trunc(parallel) {
		return nil, fmt.Errorf("max-parallel must be a positive integer, not %q", brief(actionsexpr.Text(strategy["max-parallel"])))
	}
	frame.MaxParallel = int(min(parallel, MaxCombinations))
	all, err := expand(matrix, keyOrder(job.Strategy, matrix), s)
	if err != nil {
		return nil, err
	}
	frames, seen := make([]ci.ActionsFrame, len(all)), map[string]int{}
	for i, values := range all {
		if actionsexpr.Size(values) > maxCombination {
			return nil, fmt.Errorf("a combination of the matrix has more than %d KiB", maxCombination>>10)
		}
		frame.Matrix, frame.Index, frame.Total = encode(values), i, len(all)
		seen[frame.Matrix]++
		frame.Key = fmt.Sprintf("%.8x", sha256.Sum256(fmt.Append(nil, frame.Matrix, seen[frame.Matrix])))
		frames[i] = frame
	}
	return frames, nil
}

// keyOrder sorts the keys of an object by where they first appear in the strategy's text. Computed keys come last.
func keyOrder(strategy string, values object) []string {
	place := map[string]int{}
	strategy = strategy[:min(len(strategy), 4<<10)] // the order only affects names
	for key := range values {
		if at := strings.Index(strategy, encode(key)+":"); at >= 0 {
			place[key] = at - len(strategy)
		}
	}
	return slices.SortedFunc(maps.Keys(values), func(a, b string) int { return cmp.Or(cmp.Compare(place[a], place[b]), cmp.Compare(a, b)) })
}

// expand returns the combinations of a matrix by GitHub's rules. The first axis changes slowest.
func expand(matrix object, order []string, s scope) ([]object, error) {
	axes := slices.DeleteFunc(order, func(key string) bool { return key == "include" || key == "exclude" })
	if len(axes) > 64 {
		return nil, errors.New("the matrix has more than 64 keys")
	}
	include, err := entries(matrix, "include")
	if err != nil {
		return nil, err
	}
	exclude, err := entries(matrix, "exclude")
	if err != nil {
		return nil, err
	}
	all, err := product(matrix, axes)
	if err != nil {
		return nil, err
	}
	if s.charge(len(all)*(32*len(axes)+actionsexpr.Size(matrix["exclude"])/2)+min(len(all), MaxCombinations)*actionsexpr.Size(matrix["include"])) != nil {
		return nil, errors.New("the matrices have too many combinations for their exclude and include")
	}
	for _, entry := range exclude {
		for _, key := range slices.Sorted(maps.Keys(entry)) {
			if !slices.Contains(axes, key) {
				return nil, fmt.Errorf("exclude has the key %s, which the matrix does not have", brief(key))
			}
		}
		all = slices.DeleteFunc(all, func(c object) bool { return covers(c, entry) })
	}
	original := all[:min(len(all), MaxCombinations+1)]
	for _, entry := range include {
		if !extend(original, entry, axes) {
			all = append(all, maps.Clone(entry))
		}
	}
	if len(all) > MaxCombinations {
		return nil, fmt.Errorf("the matrix has %d combinations, the limit is %d", len(all), MaxCombinations)
	} else if len(all) == 0 {
		return nil, errors.New("the matrix has no combination")
	}
	return all, nil
}

func product(matrix object, axes []string) (all []object, _ error) {
	total := 1
	for _, axis := range axes {
		values, ok := matrix[axis].([]any)
		if !ok || len(values) == 0 {
			return nil, fmt.Errorf("%s must be a list with at least one value, not %s", brief(axis), brief(encode(matrix[axis])))
		}
		if total *= len(values); total > maxProduct {
			return nil, fmt.Errorf("the matrix has more than %d combinations before exclude; the limit after it is %d", maxProduct, MaxCombinations)
		}
	}
	for i := 0; i < total && len(axes) > 0; i++ {
		combination, rest := make(object, len(axes)), i
		for _, axis := range slices.Backward(axes) {
			values, _ := matrix[axis].([]any)
			combination[axis], rest = values[rest%len(values)], rest/len(values)
		}
		all = append(all, combination)
	}
	return all, nil
}

func entries(matrix object, key string) (out []object, _ error) {
	list, ok := matrix[key].([]any)
	if !ok && matrix[key] != nil || len(list) > 4*MaxCombinations {
		return nil, fmt.Errorf("%s must be a list of at most %d mappings", key, 4*MaxCombinations)
	}
	for _, item := range list {
		entry, ok := item.(object)
		if !ok || actionsexpr.Size(entry) > maxCombination {
			return nil, fmt.Errorf("an entry of %s must be a mapping of at most %d KiB, not %s", key, maxCombination>>10, brief(encode(item)))
		}
		if len(entry) > 0 {
			out = append(out, entry)
		}
	}
	return out, nil
}

// extend adds an entry of include to the combinations whose axes it does not contradict, and reports whether there was one.
func extend(combinations []object, entry object, axes []string) (found bool) {
	for _, c := range combinations {
		if slices.ContainsFunc(axes, func(axis string) bool { v, set := entry[axis]; return set && !covers(c[axis], v) }) {
			continue
		}
		found = true
		for key, value := range entry {
			if !slices.Contains(axes, key) {
				c[key] = value
			}
		}
	}
	return found
}

// covers reports whether a value has everything that a filter names. Scalars compare as with ==.
func covers(value, filter any) bool {
	switch f := filter.(type) {
	case object:
		v, ok := value.(object)
		for key := range f {
			ok = ok && covers(v[key], f[key])
		}
		return ok
	case []any:
		v, ok := value.([]any)
		return ok && len(v) >= len(f) && slices.EqualFunc(v[:len(f)], f, covers)
	case string:
		if v, ok := value.(string); ok {
			return strings.EqualFold(v, f)
		}
	}
	return actionsexpr.Number(value) == actionsexpr.Number(filter)
}
