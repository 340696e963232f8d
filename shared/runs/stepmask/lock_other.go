//go:build !unix

package stepmask

import (
	"errors"
	"os"
)

// lock fails, because no step runs on this system.
func lock(*os.File) error { return errors.ErrUnsupported }
