package layerguard

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/agent/builds/grpccall"
)

func TestOnlyOverwritesLoseTheirFraction(t *testing.T) {
	t.Parallel()
	when := unix.Timespec{Sec: 1_600_000_000, Nsec: 4_000_000}
	// The layers are the upper one and its parents. "-" is no file, and "@" starts the target of a link.
	for name, c := range map[string]struct {
		layers   []string
		revealed bool
	}{
		"overwritten":                {[]string{"new", "old", "-"}, true},
		"overwritten in grandparent": {[]string{"new", "-", "old"}, true},
		"restored":                   {[]string{"old", "new", "old"}, true},
		"redirected link":            {[]string{"@new", "@old", "-"}, true},
		"only copied up":             {[]string{"new", "new", "old"}, false},
		"another size":               {[]string{"longer", "old", "-"}, false},
		"added":                      {[]string{"new", "-", "-"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var dirs []string
			for _, content := range c.layers {
				dir := t.TempDir()
				dirs = append(dirs, dir)
				if content == "-" {
					continue
				}
				path := filepath.Join(dir, "file")
				var err error
				if target, isLink := strings.CutPrefix(content, "@"); isLink {
					err = os.Symlink(target, path)
				} else {
					err = os.WriteFile(path, []byte(content), 0o600)
				}
				err = errors.Join(err, unix.UtimesNanoAt(unix.AT_FDCWD, path, []unix.Timespec{when, when}, unix.AT_SYMLINK_NOFOLLOW))
				if err != nil {
					t.Fatal(err)
				}
			}
			err := revealOverwrites([]string{"userxattr", "upperdir=" + dirs[0], "lowerdir=" + strings.Join(dirs[1:], ":")})
			info, statErr := os.Lstat(filepath.Join(dirs[0], "file"))
			if err != nil || statErr != nil {
				t.Fatal(err, statErr)
			}
			got := info.ModTime()
			if got.Unix() != when.Sec || (got.Nanosecond() == 0) != c.revealed {
				t.Errorf("the file's time is %s", got)
			}
		})
	}
}

func TestRequestIsHeldUntilItIsChecked(t *testing.T) {
	t.Parallel()
	body := grpccall.Body(grpccall.String(commitKeyField, "key"))
	connection := bytes.NewBufferString(http2.ClientPreface)
	framer := http2.NewFramer(connection, nil)
	var block bytes.Buffer
	encoder := hpack.NewEncoder(&block)
	begin := func(stream uint32, method string) error {
		block.Reset()
		return errors.Join(
			encoder.WriteField(hpack.HeaderField{Name: ":path", Value: method}),
			encoder.WriteField(hpack.HeaderField{Name: namespaceHeader, Value: "moby"}),
			framer.WriteHeaders(http2.HeadersFrameParam{StreamID: stream, BlockFragment: block.Bytes(), EndHeaders: true}))
	}
	err := errors.Join(begin(1, mountsMethod), begin(3, commitMethod), framer.WriteData(3, false, body[:7]), framer.WriteData(1, true, body))
	beforeLast := connection.Len()
	err = errors.Join(err, framer.WriteData(3, true, body[7:]))
	if err != nil {
		t.Fatal(err)
	}

	errUnreadable := errors.New("unreadable")
	for name, c := range map[string]struct {
		verdict, end error
		relayed      int
	}{
		"checked":    {nil, io.EOF, connection.Len()},
		"unreadable": {errUnreadable, errUnreadable, beforeLast},
	} {
		var relayed bytes.Buffer
		var checked []string
		err := relayRequests(&relayed, bytes.NewReader(connection.Bytes()), func(r request) error {
			checked = append(checked, r.method, r.namespace, string(r.body))
			return c.verdict
		})
		if !errors.Is(err, c.end) || !bytes.Equal(relayed.Bytes(), connection.Bytes()[:c.relayed]) {
			t.Errorf("%s: relayed %d bytes, want %d: %v", name, relayed.Len(), c.relayed, err)
		}
		if !slices.Equal(checked, []string{commitMethod, "moby", string(body)}) {
			t.Errorf("%s: checked %q", name, checked)
		}
	}
}
