package stepinit

import (
	"fmt"
	"os"
	"syscall"
)

// OpenFilesVerb makes an init print its hard limit of open files to standard error.
const OpenFilesVerb = "open-files"

func printOpenFiles() error {
	var limit syscall.Rlimit
	err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(os.Stderr, limit.Max)
	return err
}
