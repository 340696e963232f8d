package readahead

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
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

func TestPartIsRetried(t *testing.T) {
	type fault func(context.Context) (io.Reader, error)
	refused := func(kind ci.Kind) fault {
		return func(context.Context) (io.Reader, error) { return nil, ci.Errorf(kind, "refused") }
	}
	reset := func(context.Context) (io.Reader, error) {
		return io.MultiReader(strings.NewReader("X"), iotest.ErrReader(syscall.ECONNRESET)), nil
	}
	empty := func(context.Context) (io.Reader, error) { return strings.NewReader(""), nil }
	stalled := func(ctx context.Context) (io.Reader, error) {
		<-ctx.Done()
		return nil, ci.Errorf(ci.Canceled, "canceled") // as a bucket reports it
	}
	for name, c := range map[string]struct {
		faults  []fault
		tries   int
		failure string // the error's kind
	}{
		"one reset":         {[]fault{reset}, 2, ""},
		"stall, then a 503": {[]fault{stalled, refused(ci.Unavailable)}, 3, ""},
		"only resets":       {[]fault{reset, reset, reset}, 3, "unavailable"},
		"only stalls":       {[]fault{stalled, stalled, stalled}, 3, "unavailable"},
		"only empty bodies": {[]fault{empty, empty, empty}, 3, "unavailable"},
		"deleted object":    {[]fault{refused(ci.NotFound)}, 1, "not_found"},
		"revoked access":    {[]fault{reset, refused(ci.Forbidden)}, 2, "forbidden"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const text = "aabbcc"
				var tries [3]int
				open := func(ctx context.Context, part int) (io.ReadCloser, error) {
					tries[part]++
					if part == 1 && tries[part] <= len(c.faults) {
						body, err := c.faults[tries[part]-1](ctx)
						return io.NopCloser(body), err
					}
					return io.NopCloser(strings.NewReader(text[2*part:][:2])), nil
				}
				var out strings.Builder
				_, err := Parts{Sizes: []int64{2, 2, 2}, Open: open, Stall: time.Minute}.Copy(t.Context(), &out)
				failure := ""
				if err != nil {
					failure = ci.KindOf(err).String()
				}
				if failure != c.failure || errors.Is(err, io.EOF) || tries != [3]int{1, c.tries, 1} {
					t.Errorf("got the kind %q after %v tries: %v", failure, tries, err)
				}
				if err == nil && out.String() != text {
					t.Errorf("wrote %q", out.String())
				}
			})
		})
	}
}

func TestCancellationEndsRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), firstDelay/2)
		defer cancel()
		open := func(context.Context, int) (io.ReadCloser, error) { return nil, syscall.ECONNREFUSED }
		began := time.Now()
		_, err := Parts{Sizes: []int64{1}, Open: open, Stall: time.Minute}.Copy(ctx, io.Discard)
		if !errors.Is(err, context.DeadlineExceeded) || time.Since(began) >= firstDelay {
			t.Errorf("got %v after %s", err, time.Since(began))
		}
	})
}
