package hosted

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
)

type network func(*http.Request) (*http.Response, error)

func (n network) RoundTrip(r *http.Request) (*http.Response, error) { return n(r) }

func respond(code int, body string, header ...string) (*http.Response, error) {
	resp := &http.Response{StatusCode: code, Header: http.Header{}, Body: io.NopCloser(strings.NewReader(body))}
	for ; len(header) > 0; header = header[2:] {
		resp.Header.Set(header[0], header[1])
	}
	return resp, nil
}

func clientOn(n network) *http.Client {
	return &http.Client{Transport: &Transport{Network: n, Token: StaticToken("token")}}
}

func TestErrorsAreClassified(t *testing.T) {
	for code, want := range map[int]error{
		400: forge.ErrInvalid, 401: forge.ErrDenied, 403: forge.ErrDenied, 404: forge.ErrNotFound, 413: forge.ErrTooLarge,
		422: forge.ErrInvalid, 429: forge.ErrRateLimited, 500: forge.ErrUnavailable, 503: forge.ErrUnavailable,
	} {
		_, err := clientOn(func(*http.Request) (*http.Response, error) { return respond(code, `{"message":"why"}`) }).Get("https://forge.test/")
		if !errors.Is(err, want) || code != 429 && !strings.Contains(err.Error(), "why") {
			t.Errorf("HTTP %d: got %v, want %v", code, err, want)
		}
	}
	_, err := clientOn(func(*http.Request) (*http.Response, error) {
		return respond(200, strings.Repeat(" ", maxResponseSize+1))
	}).Get("https://forge.test/")
	if !errors.Is(err, forge.ErrTooLarge) {
		t.Errorf("large response: %v", err)
	}
	synctest.Test(t, func(t *testing.T) {
		_, err := clientOn(func(r *http.Request) (*http.Response, error) {
			<-r.Context().Done()
			return nil, r.Context().Err()
		}).Get("https://forge.test/")
		if !errors.Is(err, forge.ErrUnavailable) {
			t.Errorf("server that hangs: %v", err)
		}
	})
}

func TestRateLimitStopsRequestsUntilItEnds(t *testing.T) {
	// The server's clock is decades away from the test's.
	date := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	quota := []string{"X-RateLimit-Remaining", "0", "X-RateLimit-Reset", fmt.Sprint(date.Unix() + 600), "Date", date.Format(http.TimeFormat)}
	for name, c := range map[string]struct {
		code   int
		body   string
		header []string
		wait   time.Duration
	}{
		"quota exceeded":      {403, "", quota, 10 * time.Minute},
		"last of the quota":   {200, "", quota, 10 * time.Minute},
		"retry after":         {403, "", []string{"Retry-After", "7"}, 7 * time.Second},
		"secondary limit":     {403, `{"message":"You have exceeded a secondary rate limit."}`, []string{"X-RateLimit-Remaining", "9", quota[2], quota[3]}, time.Minute},
		"implausibly distant": {429, "", []string{"Retry-After", "99999999"}, time.Hour},
	} {
		synctest.Test(t, func(t *testing.T) {
			requests := 0
			client := clientOn(func(*http.Request) (*http.Response, error) {
				if requests++; requests == 1 {
					return respond(c.code, c.body, c.header...)
				}
				return respond(200, "")
			})
			if _, err := client.Get("https://forge.test/"); errors.Is(err, forge.ErrRateLimited) != (c.code != 200) {
				t.Errorf("%s: first request: %v", name, err)
			}
			_, err := client.Get("https://forge.test/")
			if at, _ := forge.RetryAt(err); time.Until(at) != c.wait || requests != 1 {
				t.Errorf("%s: got %v after %d requests, want a wait of %v", name, err, requests, c.wait)
			}
			time.Sleep(c.wait)
			if _, err := client.Get("https://forge.test/"); err != nil {
				t.Errorf("%s: after the wait: %v", name, err)
			}
		})
	}
}

func TestRedirects(t *testing.T) {
	for _, c := range []struct {
		method, location string
		code             int
		followed         bool
	}{
		{"GET", "/new", 301, true},
		{"POST", "/new", 307, true},
		{"POST", "/new", 301, false},
		{"GET", "https://other.test/new", 301, false},
		{"GET", "http://forge.test/new", 301, false},
	} {
		followed := false
		req, _ := http.NewRequestWithContext(t.Context(), c.method, "https://forge.test/old", nil)
		_, err := clientOn(func(r *http.Request) (*http.Response, error) {
			if followed = r.URL.Path == "/new"; followed {
				return respond(200, "")
			}
			return respond(c.code, "", "Location", c.location)
		}).Do(req)
		if followed != c.followed || (err == nil) != c.followed {
			t.Errorf("%+v: followed %v, error %v", c, followed, err)
		}
	}
}

func TestCacheKeepsWhatIsUsed(t *testing.T) {
	cache := NewCache[int]()
	cache.Put("used", 7, 1)
	for i := range 100 {
		cache.Put(fmt.Sprint(i), i, cacheSize/16)
		if got, _ := cache.Get("used"); got != 7 {
			t.Fatalf("entry in use was dropped after %d others", i)
		}
	}
	if n := cache.objects.Len(); n > 18 {
		t.Errorf("cache holds %d entries of a sixteenth of its size", n)
	}
}

func TestEndlessListsEnd(t *testing.T) {
	if items, err := Pages(func(page int) ([]int, bool, error) { return []int{page}, true, nil }); !errors.Is(err, forge.ErrTooLarge) || len(items) != maxPages {
		t.Errorf("Pages = %d items, %v", len(items), err)
	}
	objects := NewObjects(func(_ context.Context, _, sha string) ([]Entry, error) {
		return []Entry{{Name: "deeper", Type: "tree", SHA: sha + "0"}}, nil
	}, nil)
	if changes, err := objects.Diff(t.Context(), "a/b", strings.Repeat("a", 40), strings.Repeat("b", 40)); err != nil || !changes.Incomplete {
		t.Errorf("Diff = %+v, %v", changes, err)
	}
}

func FuzzText(f *testing.F) {
	f.Add("größe\n\xff", uint8(3))
	f.Fuzz(func(t *testing.T, text string, n uint8) {
		limit := int(n) + 1
		if line := Line(text, limit); utf8.RuneCountInString(line) > limit || strings.Contains(line, "\n") || !utf8.ValidString(line) {
			t.Errorf("Line = %q", line)
		}
		if cut := Cut(text, limit); len(cut) > limit || !utf8.ValidString(cut) {
			t.Errorf("Cut = %q", cut)
		}
		if marked, err := MarkComment("own", text); err == nil && (!HasMarker(marked, "own") || HasMarker(marked, "ow")) {
			t.Errorf("MarkComment = %q", marked)
		}
	})
}
