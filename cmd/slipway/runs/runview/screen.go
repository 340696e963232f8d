package runview

import (
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"

	"golang.org/x/term"

	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
)

// screen prints lines above one line that stays, where the stream is a
// terminal; elsewhere just the lines.
type screen struct {
	mu    sync.Mutex
	w     io.Writer
	style render.Style
	live  bool
	last  string
	begun map[string]string // what each log has of a line that has no end yet, as a prompt
}

// NewScreen returns a Screen that writes to w.
func NewScreen(w io.Writer, s render.Style) *screen {
	return &screen{w: w, style: s, live: bool(s) && render.IsTerminal(w)}
}

// line prints one line.
func (s *screen) line(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.clear()
	fmt.Fprintln(s.w, text)
	s.draw()
}

// sticky replaces the line that stays.
func (s *screen) sticky(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.clear()
	s.last = text
	s.draw()
}

// Beginning shows what a log has of a line that has no end yet before the line that stays;
// "" once it has.
func (s *screen) Beginning(whose, text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.begun[whose] == text {
		return
	}
	s.clear()
	if s.begun == nil {
		s.begun = map[string]string{}
	}
	s.begun[whose] = text
	if text == "" {
		delete(s.begun, whose)
	}
	s.draw()
}

// close takes the line that stays away.
func (s *screen) close() { s.sticky("") }

func (s *screen) clear() {
	if s.live && s.stays() != "" {
		fmt.Fprint(s.w, "\r\x1b[K")
	}
}

func (s *screen) draw() {
	if s.live && s.stays() != "" {
		fmt.Fprint(s.w, s.style.Dim(render.Clip(s.stays(), s.columns()-1)))
	}
}

func (s *screen) stays() string {
	begun := strings.Join(slices.Sorted(maps.Values(s.begun)), "  ")
	if begun == "" || s.last == "" {
		return begun + s.last
	}
	return begun + "  [" + s.last + "]"
}

func (s *screen) columns() int {
	if f, ok := s.w.(*os.File); ok {
		if w, _, err := term.GetSize(int(f.Fd())); err == nil && w > 0 {
			return w
		}
	}
	return 80
}
