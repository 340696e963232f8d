package wal

import (
	"archive/tar"
	"bytes"
	"encoding/binary"
	"io"
	"maps"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/service"
)

func settingsChunk(position uint64, second int64, name, text string) []byte {
	chunk, _ := binary.Append(nil, binary.BigEndian, header{settingsVersion, position, 0, 0})
	archive := bytes.NewBuffer(chunk)
	out := tar.NewWriter(archive)
	_ = out.WriteHeader(&tar.Header{Name: name, Size: int64(len(text)), ModTime: time.Unix(second, 0)})
	_, _ = out.Write([]byte(text))
	_ = out.Close()
	return archive.Bytes()
}

func TestSettingsOfTheTargetTime(t *testing.T) {
	const file = "postgresql.auto.conf"
	chunks := func(yield func([]byte, error) bool) {
		for _, chunk := range [][]byte{
			settingsChunk(100, 10, file, "first"), chunkOf(100, 200, 0, 30), settingsChunk(200, 20, file, "second"),
			settingsChunk(200, 1, "../outside.conf", "ignored"), settingsChunk(200, 1, file, "cut off")[:headerSize+514],
		} {
			if !yield(chunk, nil) {
				return
			}
		}
	}
	for name, c := range map[string]struct {
		target time.Time
		want   settings
	}{
		"before both changes": {time.Unix(5, 0), settings{}},
		"between them":        {time.Unix(15, 0), settings{file: []byte("first")}},
		"the end":             {time.Time{}, settings{file: []byte("second")}},
	} {
		t.Run(name, func(t *testing.T) {
			d := Directory{Out: tar.NewWriter(io.Discard), owner: &tar.Header{}}
			end, err := d.AddWAL(&service.WALArchive{SegmentSize: 64, Start: 100, End: 200}, chunks, c.target)
			if end != 200 || !maps.EqualFunc(d.settings, c.want, bytes.Equal) {
				t.Errorf("the WAL ends at %d (%v), with the settings %q", end, err, d.settings)
			}
		})
	}
}
