package testsplit

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"
)

// test is an entry of the list.
type test struct {
	name string // as the caller wrote it
	key  string // the same in every shard
}

// readList returns the tests in the arguments, or without any on standard input, in their order
// and without duplicates.
func readList(args []string, stdin io.Reader, workspace string) ([]test, error) {
	names, unit := args, "argument"
	if len(args) == 0 {
		text, err := io.ReadAll(io.LimitReader(stdin, MaxBytes+1))
		if err != nil {
			return nil, fmt.Errorf("cannot read the list of tests: %w", err)
		}
		if len(text) > MaxBytes {
			return nil, errTooLong
		}
		names, unit = strings.Split(strings.TrimPrefix(string(text), "\ufeff"), "\n"), "line"
	}
	var list []test
	seen := map[string]bool{}
	for i, name := range names {
		name = strings.TrimRight(name, "\r")
		if strings.ContainsAny(name, "\x00\n") {
			return nil, fmt.Errorf("%s %d contains a NUL or a line break; give one test on each line or in each argument", unit, i+1)
		}
		if !utf8.ValidString(name) {
			return nil, fmt.Errorf("%s %d is not UTF-8", unit, i+1)
		}
		key := keyOf(name, workspace)
		if strings.TrimSpace(name) == "" || seen[key] {
			continue
		}
		seen[key] = true
		list = append(list, test{name, key})
	}
	if len(list) > MaxTests {
		return nil, errTooLong
	}
	return list, nil
}

var errTooLong = fmt.Errorf("the list exceeds %d tests or %d MiB; list files or classes instead of single tests", MaxTests, MaxBytes>>20)

// keyOf makes a path relative to the workspace, because each shard has its own.
func keyOf(name, workspace string) string {
	if workspace != "" {
		name = strings.TrimPrefix(name, workspace+"/")
	}
	return strings.TrimPrefix(name, "./")
}

func requestOf(list []test) Request {
	keys := make([]string, len(list))
	for i, t := range list {
		keys[i] = t.key
	}
	slices.Sort(keys)
	return Request{Tests: keys}
}
