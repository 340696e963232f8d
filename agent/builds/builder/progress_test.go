package builder

import (
	"io"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
)

func field(number protowire.Number, value []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, number, protowire.BytesType), value)
}

// vertexUpdate returns a trace with one vertex, whose digest is its name. It has run for seconds, or still runs if that is 0.
func vertexUpdate(name string, seconds byte, cached bool, err string) []byte {
	v := slices.Concat(field(1, []byte(name)), field(3, []byte(name)), field(5, []byte{1 << 3, 1}), field(7, []byte(err)))
	if seconds > 0 {
		v = append(v, field(6, []byte{1 << 3, 1 + seconds})...)
	}
	if cached {
		v = append(v, 4<<3, 1)
	}
	return field(1, v)
}

func logUpdate(name, data string) []byte {
	return field(3, slices.Concat(field(1, []byte(name)), field(4, []byte(data))))
}

func TestProgress(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	p := newProgress(&out, strings.TrimSpace)
	const a, b, c = "[2/4] COPY . .", "[3/4] RUN make", "[4/4] RUN test"
	for _, trace := range [][]byte{
		vertexUpdate("importing cache manifest from r:cache-member", 1, false, "not found"),
		vertexUpdate(a, 1, true, ""),
		vertexUpdate(b, 0, false, ""), logUpdate(b, "half of a "), vertexUpdate(c, 0, false, ""), logUpdate(c, "other\r\n"),
		slices.Concat(vertexUpdate(b, 2, false, ""), logUpdate(b, "line\n\nno newline")),
		vertexUpdate(c, 3, false, "exit code: 1"),
	} {
		p.trace(trace)
	}
	want := "#1 CACHED " + a + "\n#2 " + b + "\n#3 " + c + "\n#3 other\n#2 half of a line\n#2 \n#2 no newline\n#2 DONE 2.0s\n#3 FAILED\n"
	if out.String() != want {
		t.Errorf("got\n%s\nwant\n%s", &out, want)
	}
	if v := p.failed("not found, exit code: 1"); v == nil || v.name != c || !slices.Equal(v.tail, []string{"other"}) {
		t.Errorf("the failed vertex is %+v", v)
	}
}

func FuzzTrace(f *testing.F) {
	f.Add(slices.Concat(vertexUpdate("[a 1/2] RUN x", 1, false, "failed"), logUpdate("[a 1/2] RUN x", "a\nb")))
	f.Fuzz(func(t *testing.T, data []byte) {
		p := newProgress(io.Discard, strings.TrimSpace)
		p.trace(data)
		if v := p.failed(""); v != nil && (v.err == "" || len(v.tail) > tailLines) {
			t.Errorf("the failed vertex is %+v", v)
		}
	})
}
