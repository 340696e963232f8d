package layerguard

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/agent/builds/containerdpb"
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
	body := bodyOf("\x1a\x03key")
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

// bodyOf returns the body of a request with a short encoded message.
func bodyOf(message string) []byte {
	return append([]byte{0, 0, 0, 0, byte(len(message))}, message...)
}

// The requests are encoded as containerd's client does, with fields that the guard does not know.
func TestMountsOfARequest(t *testing.T) {
	t.Parallel()
	socket := filepath.Join(t.TempDir(), "s")
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	mountsOf := func(_ context.Context, req *connect.Request[containerdpb.MountsRequest]) (*connect.Response[containerdpb.MountsResponse], error) {
		switch req.Msg.GetKey() {
		case "gone":
			return nil, connect.NewError(connect.CodeNotFound, nil)
		case "fail":
			return nil, errors.New("the disk has failed")
		}
		options := []string{req.Header().Get(namespaceHeader), req.Msg.GetSnapshotter(), req.Msg.GetKey()}
		return connect.NewResponse(&containerdpb.MountsResponse{Mounts: []*containerdpb.Mount{{Options: options}}}), nil
	}
	server := &http.Server{Handler: connect.NewUnaryHandler(mountsMethod, mountsOf), Protocols: new(http.Protocols)}
	server.Protocols.SetUnencryptedHTTP2(true)
	containerd := &httptest.Server{Listener: listener, Config: server}
	containerd.Start()
	defer containerd.Close()

	for name, c := range map[string]struct {
		method string
		body   []byte
		want   []string
		fails  bool
	}{
		"diff":             {method: diffMethod, body: bodyOf("\x0a\x03\x22\x01l\x12\x03\x22\x01r"), want: []string{"r"}},
		"commit":           {method: commitMethod, body: bodyOf("\x0a\x02fs\x12\x01n\x1a\x03key"), want: []string{"moby", "fs", "key"}},
		"unpacked layer":   {method: commitMethod, body: bodyOf("\x1a\x09extract-1")},
		"missing snapshot": {method: commitMethod, body: bodyOf("\x1a\x04gone")},
		"failed lookup":    {method: commitMethod, body: bodyOf("\x1a\x04fail"), fails: true},
		"malformed":        {method: diffMethod, body: bodyOf("\x12\x05"), fails: true},
		"compressed":       {method: diffMethod, body: []byte{1, 0, 0, 0, 0}, fails: true},
	} {
		mounts, err := request{method: c.method, namespace: "moby", body: c.body}.mounts(t.Context(), socket)
		var options []string
		for _, mount := range mounts {
			options = append(options, mount.GetOptions()...)
		}
		if (err != nil) != c.fails || !slices.Equal(options, c.want) {
			t.Errorf("%s: options %q, %v", name, options, err)
		}
	}
}
