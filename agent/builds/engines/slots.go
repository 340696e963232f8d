package engines

import (
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Each running engine has a slot, which stands for a range of user and group IDs. The ranges lie
// above those of /etc/subuid and of systemd's containers.
const (
	firstID   = 0x7000_0000
	idsInSlot = 1 << 16
	slots     = 4094

	// hostDir is shared by all agents of a host.
	hostDir = "/run/slipway-engines"
)

func rootID(slot int) int { return firstID + slot*idsInSlot }

// preferredSlot returns a slot that is not in taken. It depends on the seed, so that the agents
// of one host rarely choose the same one.
func preferredSlot(seed string, taken map[int]bool) int {
	first := int(crc32.ChecksumIEEE([]byte(seed)) % slots)
	for i := range slots {
		if slot := (first + i) % slots; !taken[slot] {
			return slot
		}
	}
	return first
}

// lockSlot locks the wanted slot, or the next free one, until the file is closed.
func lockSlot(dir string, want int) (slot int, lock *os.File, err error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return 0, nil, err
	}
	if lock, err = os.OpenFile(filepath.Join(dir, "slots"), os.O_RDWR|os.O_CREATE, 0o600); err != nil {
		return 0, nil, err
	}
	for i := range slots {
		slot = (want + i) % slots
		err = unix.FcntlFlock(lock.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK, Start: int64(slot), Len: 1})
		if err == nil {
			return slot, lock, nil
		}
		if !errors.Is(err, unix.EAGAIN) {
			break
		}
	}
	return 0, nil, errors.Join(fmt.Errorf("cannot reserve a range of user IDs: %w", err), lock.Close())
}
