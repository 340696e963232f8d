package supervisor

import (
	"crypto/rand"
	"os"
	"path/filepath"
)

// fill writes a file into the step's workspace. Random bytes take their size on any file system.
func (p *proc) fill(size int) {
	data := make([]byte, size)
	_, _ = rand.Read(data) // never fails
	if err := os.WriteFile(filepath.Join(p.spec.WorkDir, "big"), data, 0o600); err != nil {
		p.rt.w.t.Error(err)
	}
}
