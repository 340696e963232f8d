package actionsexpr

import "slices"

// Truth is the value of a condition of which only some inputs are known.
type Truth int

// The order makes && the minimum of its operands, and || the maximum.
const (
	Never Truth = iota
	Maybe
	Always
)

// Predict is Condition for a scope that lacks the references for which unknown returns true.
func (s Scope) Predict(src string, unknown func(Reference) bool) Truth {
	if src == "" {
		src = "success()"
	}
	if s.Charge(ParseCost*len(src)) != nil {
		return Maybe
	}
	e, err := Parse(src)
	if err != nil {
		return Maybe
	}
	if !e.ChecksStatus() && s.Status != nil && !s.Status["success"] {
		return Never
	}
	return s.predict(e, unknown)
}

func (s *Scope) predict(e *Expr, unknown func(Reference) bool) Truth {
	switch {
	case e.kind == kindNot:
		return Always - s.predict(e.args[0], unknown)
	case e.kind == kindLogical:
		var operands []Truth
		for _, arg := range e.args {
			operands = append(operands, s.predict(arg, unknown))
		}
		if e.name == "&&" {
			return slices.Min(operands)
		}
		return slices.Max(operands)
	case slices.ContainsFunc(e.References(), unknown):
		return Maybe
	}
	v, err := s.eval(e)
	switch {
	case err != nil:
		return Maybe
	case Truthy(v):
		return Always
	}
	return Never
}
