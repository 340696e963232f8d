package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// Place is a folder whose disk counts.
type Place struct {
	Name string // agent, docker
	Path string
}

// Measure looks at the disks of the places; places on one disk come as one. The first is
// there; another that is gone, as the data of an engine that was moved, has no disk.
func Measure(places []Place) ([]Usage, error) {
	var out []Usage
	seen := map[uint64]int{}
	for i, p := range places {
		info, err := os.Stat(p.Path)
		if i > 0 && errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("cannot check the disk of %s: %w", p.Path, err)
		}
		device := uint64(info.Sys().(*syscall.Stat_t).Dev)
		if n, known := seen[device]; known {
			out[n].Places = append(out[n].Places, p.Name)
			continue
		}
		var st unix.Statfs_t
		if err := unix.Statfs(p.Path, &st); err != nil {
			return nil, fmt.Errorf("cannot check the disk of %s: %w", p.Path, err)
		}
		seen[device] = len(out)
		u := Usage{
			Path: p.Path, Places: []string{p.Name},
			Used: int64(st.Blocks-st.Bfree) * st.Bsize, Free: int64(st.Bavail) * st.Bsize,
		}
		if st.Files > 0 { // some file systems make them as needed
			u.Inodes = 100 * float64(st.Files-st.Ffree) / float64(st.Files)
		}
		out = append(out, u)
	}
	return out, nil
}

// Refusal returns why an agent with these marks would refuse steps for the disks of the places, or "".
func (m Marks) Refusal(places []Place) (string, error) {
	m, err := m.withDefaults()
	if err != nil {
		return "", err
	}
	disks, err := Measure(places)
	return Refuse(disks, m, false), err
}
