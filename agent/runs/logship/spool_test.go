package logship

import (
	"bytes"
	"strings"
	"testing"
)

// For any buffer size, the blocks add up to the input, and each batch ends with its trailer.
func TestScanBlocks(t *testing.T) {
	t.Parallel()
	lines := []string{
		`{"t":1,"s":"o","m":"a"}`, `{"t":2,"s":"o","m":"{\"c\":"}`, `{"c":"1"}`, `{"c":"2"}`,
		`{"t":3,"s":"o","m":"` + strings.Repeat("x", 40) + `"}`, `{"c":"3"}`,
	}
	data := strings.Join(lines, "\n") + "\n"
	for size := len(lines[4]) + 1; size <= len(data)+1; size++ {
		var got, trailers []string
		at := 0
		err := scanBlocks(strings.NewReader(data), 0, int64(len(data)), make([]byte, size), func(lines []byte, trailer bool, behind int64) (bool, error) {
			if at += len(lines); int64(at) != behind {
				t.Errorf("with %d bytes a piece ends at %d, want %d", size, behind, at)
			}
			got = append(got, string(lines))
			if trailer {
				trailers = append(trailers, string(lines))
			} else if bytes.Contains(lines, nextTrailer) {
				t.Errorf("with %d bytes there is a trailer in %q", size, lines)
			}
			return true, nil
		})
		if err != nil || strings.Join(got, "") != data || strings.Join(trailers, "") != `{"c":"1"}`+"\n"+`{"c":"2"}`+"\n"+`{"c":"3"}`+"\n" {
			t.Errorf("with %d bytes: %q, trailers %q, %v", size, got, trailers, err)
		}
	}
	torn := strings.TrimSuffix(data, "\n")
	err := scanBlocks(strings.NewReader(torn), 0, int64(len(torn)), make([]byte, len(data)), func([]byte, bool, int64) (bool, error) { return true, nil })
	if err == nil || !strings.Contains(err.Error(), "no line ends there") {
		t.Errorf("a torn spool: %v", err)
	}
}
