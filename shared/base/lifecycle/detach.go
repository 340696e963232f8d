package lifecycle

// Detach calls f in a goroutine that nothing waits for. It is for a call that its caller must be able to abandon,
// because no context ends a system call on a hung disk. All other goroutines belong in a Group.
func Detach(f func()) { go f() }
