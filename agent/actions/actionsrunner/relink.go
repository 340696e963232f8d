package actionsrunner

import (
	"debug/elf"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
)

// relink makes a 64-bit program use another dynamic loader, and the libraries in the program's own directory.
//
// Starting Node.js through the loader would make the loader its process.execPath. A shell script in its
// place would drop variables such as INPUT_NODE-VERSION.
func relink(program, loader string) error {
	file, err := os.OpenFile(program, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	image, err := elf.NewFile(file)
	if err != nil {
		return fmt.Errorf("cannot read %s: %w", program, err)
	}
	// Both paths take the place of the old loader's, so nothing in the file moves.
	paths := loader + "\x00$ORIGIN\x00"
	interpreter := image.Section(".interp")
	dynamic := image.Section(".dynamic")
	texts := image.Section(".dynstr")
	complete := !slices.Contains([]*elf.Section{interpreter, dynamic, texts}, nil)
	if !complete || image.Class != elf.ELFCLASS64 || interpreter.Size < uint64(len(paths)) {
		return fmt.Errorf("cannot change the dynamic loader of %s", program)
	}
	entries := make([]elf.Dyn64, int(dynamic.Size)/binary.Size(elf.Dyn64{}))
	err = binary.Read(dynamic.Open(), image.ByteOrder, entries)
	if err != nil {
		return fmt.Errorf("cannot read %s: %w", program, err)
	}
	searchPath := elf.Dyn64{Tag: int64(elf.DT_RPATH), Val: interpreter.Addr + uint64(len(loader)+1) - texts.Addr}
	for i, entry := range entries {
		// Every program has DT_DEBUG, which only debuggers need.
		if slices.Contains([]elf.DynTag{elf.DT_DEBUG, elf.DT_RPATH, elf.DT_RUNPATH}, elf.DynTag(entry.Tag)) {
			entries[i] = searchPath
		}
	}
	_, err = file.WriteAt([]byte(paths), int64(interpreter.Offset))
	return errors.Join(err, binary.Write(io.NewOffsetWriter(file, int64(dynamic.Offset)), image.ByteOrder, entries))
}
