package readahead

import (
	"context"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestPartsArriveInOrder(t *testing.T) {
	const text = "aabbccddeeffgghh"
	for name, c := range map[string]struct {
		short, hung int
		failure     string
	}{
		"complete":   {-1, -1, ""},
		"short part": {5, -1, "part 6 of 8"},
		"hung part":  {-1, 5, "no progress"},
	} {
		synctest.Test(t, func(t *testing.T) {
			open := func(ctx context.Context, part int) (io.ReadCloser, error) {
				time.Sleep(time.Second - time.Duration(part)) // later parts answer first
				data := text[2*part:][:2]
				switch part {
				case c.short:
					data = data[:1]
				case c.hung:
					<-ctx.Done()
				}
				return io.NopCloser(strings.NewReader(data)), ctx.Err()
			}
			var out strings.Builder
			began := time.Now()
			n, err := Parts{Sizes: slices.Repeat([]int64{2}, 8), Open: open, Stall: time.Minute}.Copy(t.Context(), &out)
			switch {
			case out.String() != text[:n]:
				t.Errorf("%s: wrote %q and reported %d bytes", name, out.String(), n)
			case c.failure != "":
				if err == nil || !strings.Contains(err.Error(), c.failure) {
					t.Errorf("%s: got %v", name, err)
				}
			case err != nil || out.String() != text || time.Since(began) > 2*time.Second:
				t.Errorf("%s: %q after %s of virtual time: %v", name, out.String(), time.Since(began), err)
			}
		})
	}
}
