// Command apidoc writes the OpenAPI document and the API reference. `make proto` runs it.
//
//	buf build proto --as-file-descriptor-set -o - | apidoc OPENAPI.json REFERENCE.md
//
// It reads descriptors from buf because those in the generated Go code have no comments.
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
)

func main() {
	err := run(os.Args[1:])
	if err != nil {
		fmt.Fprintln(os.Stderr, "apidoc:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) != 2 {
		return errors.New("usage: apidoc OPENAPI.json REFERENCE.md <DESCRIPTORS")
	}
	descriptors, err := io.ReadAll(os.Stdin)
	if err != nil {
		return err
	}
	a, err := load(descriptors)
	if err != nil {
		return err
	}
	document, err := openAPI(a)
	if err != nil {
		return err
	}
	return errors.Join(os.WriteFile(args[0], document, 0o644), os.WriteFile(args[1], reference(a), 0o644))
}
