package embedded

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

// executable writes an ELF file with one segment of the given type.
func executable(t *testing.T, segment elf.ProgType) string {
	t.Helper()
	header := elf.Header64{Version: 1, Phoff: 64, Phentsize: 56, Phnum: 1}
	copy(header.Ident[:], elf.ELFMAG+"\x02\x01\x01")
	var file bytes.Buffer
	for _, part := range []any{header, elf.Prog64{Type: uint32(segment)}} {
		if err := binary.Write(&file, binary.LittleEndian, part); err != nil {
			t.Fatal(err)
		}
	}
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, file.Bytes(), 0o755); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestLoad(t *testing.T) {
	t.Parallel()
	static, dynamic := executable(t, elf.PT_LOAD), executable(t, elf.PT_INTERP)
	if got, _, err := load(fstest.MapFS{"bin/" + name: {Data: []byte("init")}}, []string{static}); string(got) != "init" {
		t.Errorf("with an embedded init: %q, %v", got, err)
	}
	if _, origin, err := load(fstest.MapFS{}, []string{dynamic, static}); origin != static {
		t.Errorf("took %q, %v; want the static binary", origin, err)
	}
	if _, _, err := load(fstest.MapFS{}, []string{dynamic}); err == nil || !strings.Contains(err.Error(), "dynamically linked") {
		t.Errorf("with a dynamic binary only: %v", err)
	}
}
