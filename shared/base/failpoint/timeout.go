package failpoint

import "time"

// Timeout returns a timeout after which the program falls back to another source. A test that expects no fallback
// replaces it with the value FALLBACK_TIMEOUT, so that it does not depend on the machine's speed.
func Timeout(usual time.Duration) time.Duration {
	replaced, err := time.ParseDuration(Value("FALLBACK_TIMEOUT"))
	if err != nil {
		return usual
	}
	return replaced
}
