package versionstore

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// A version has no extended attributes, so a reused copy must lose those that a step has set.

// stepAttributes begin the names of those attributes. The host sets others, such as SELinux labels, on every file.
var stepAttributes = []string{"user.", "trusted.", "security.capability", "system.posix_acl_"}

// listAttributes takes a form of listxattr(2).
func listAttributes(list func([]byte) (int, error)) (names []string, _ error) {
	size, err := list(nil)
	if size == 0 || errors.Is(err, errors.ErrUnsupported) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	buffer := make([]byte, size)
	size, err = list(buffer)
	if err != nil {
		return nil, err
	}
	for name := range strings.SplitSeq(string(buffer[:size]), "\x00") {
		if slices.ContainsFunc(stepAttributes, func(prefix string) bool { return strings.HasPrefix(name, prefix) }) {
			names = append(names, name)
		}
	}
	return names, nil
}

func (d descriptor) attributes() ([]string, error) {
	return listAttributes(func(buffer []byte) (int, error) { return unix.Flistxattr(int(d), buffer) })
}

// mayHaveAttributes checks a name in the directory, or d itself for an empty name. It follows no link.
func (d descriptor) mayHaveAttributes(name string) bool {
	var names []string
	var err error
	if name == "" {
		names, err = d.attributes()
	} else {
		path := fmt.Sprintf("/proc/self/fd/%d/%s", d, name)
		names, err = listAttributes(func(buffer []byte) (int, error) { return unix.Llistxattr(path, buffer) })
	}
	return err != nil || len(names) > 0
}

func (d descriptor) removeAttributes() error {
	names, err := d.attributes()
	if err != nil {
		return err
	}
	for _, name := range names {
		err = unix.Fremovexattr(int(d), name)
		if err != nil && !errors.Is(err, unix.ENODATA) { // XFS lists an ACL under two names
			return pathError("remove the attribute", name, err)
		}
	}
	return nil
}
