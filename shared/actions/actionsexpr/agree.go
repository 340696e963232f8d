package actionsexpr

import "slices"

// Agree reports whether an expression is sure to have the same value in two scopes that differ only in one context.
// The scopes need to have only that context.
func Agree(src, context string, a, b Scope) bool {
	if a.Charge(ParseCost*len(src)) != nil {
		return false
	}
	e, err := Parse(src)
	return err == nil && agree(e, context, &a, &b)
}

func agree(e *Expr, context string, a, b *Scope) bool {
	readsOthers := slices.ContainsFunc(e.References(), func(ref Reference) bool { return ref.Context != context })
	if readsOthers || e.ChecksStatus() || e.Calls("hashfiles") {
		return !slices.ContainsFunc(e.args, func(arg *Expr) bool { return !agree(arg, context, a, b) })
	}
	first, err := a.eval(e)
	if err != nil {
		return false
	}
	second, err := b.eval(e)
	return err == nil && ToJSON(first) == ToJSON(second)
}
