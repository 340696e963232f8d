package wire

// headerSuccessorBoot carries ReplacedError.BootID in an error's metadata.
const headerSuccessorBoot = "Slipway-Successor-Boot"

// ReplacedError tells an agent that another process has taken its session. It survives ToConnect and FromConnect.
type ReplacedError struct {
	Err error
	// BootID is that of the other process's host.
	BootID string
}

// Error returns the message of Err.
func (e *ReplacedError) Error() string { return e.Err.Error() }

// Unwrap returns Err.
func (e *ReplacedError) Unwrap() error { return e.Err }
