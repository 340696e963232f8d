//go:build !unix

package cli

import "os"

// alive reports whether a process with this id exists.
func alive(pid int) bool {
	p, err := os.FindProcess(pid) // on Windows this opens the process
	if err != nil {
		return false
	}
	_ = p.Release() // only the existence matters
	return true
}
