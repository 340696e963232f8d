// Package detach runs calls that their caller must be able to abandon, because no context ends a
// system call on a hung disk. All other goroutines belong in a lifecycle.Group, which waits for them.
package detach

// Go calls f in a goroutine that nothing waits for.
func Go(f func()) { go f() }
