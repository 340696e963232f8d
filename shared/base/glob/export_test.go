package glob

// Extended reports whether the pattern may match more than its shell reading does.
func (p Pattern) Extended() bool { return p.extended != nil }
