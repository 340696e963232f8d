//go:build !failpoint

// Package failpoint lets tests end the program at a chosen place, as a loss of
// power would. It does that only in programs that are built with the tag
// `failpoint`; in every other one all of it is nothing, and costs nothing.
package failpoint

// Hit is a place at which the program may be made to end.
func Hit(string) {}

// Value is a setting that tests make and nobody else can; empty without one.
func Value(string) string { return "" }
