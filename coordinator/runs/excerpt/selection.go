package excerpt

import "slices"

// selection collects lines until an excerpt is full, so its callers offer the most important ones first.
type selection struct {
	lines []line
	taken []int // in order
}

// take adds each line that still fits.
func (s *selection) take(indexes ...int) {
	for _, i := range indexes {
		at, found := slices.BinarySearch(s.taken, i)
		if found {
			continue
		}
		s.taken = slices.Insert(s.taken, at, i)
		if !s.fits() {
			s.taken = slices.Delete(s.taken, at, at+1)
		}
	}
}

func (s *selection) fits() bool {
	count, size := len(s.taken), 0
	for n, i := range s.taken {
		size += len(s.lines[i].Text) + 1
		if s.afterGap(n) {
			count++
			size += len(gapMark) + 1
		}
	}
	return count <= maxLines && size <= maxBytes
}

func (s *selection) afterGap(n int) bool { return n > 0 && s.taken[n] > s.taken[n-1]+1 }

// export returns the lines, after it has closed the gaps of one line, whose marks would save nothing.
func (s *selection) export() (out []Line) {
	for n := 1; n < len(s.taken); n++ {
		if s.taken[n] == s.taken[n-1]+2 {
			s.take(s.taken[n] - 1)
		}
	}
	for n, i := range s.taken {
		l := s.lines[i].Line
		l.AfterGap = s.afterGap(n)
		out = append(out, l)
	}
	return out
}

// first returns up to count wanted lines from the start of a range.
func (s *selection) first(count, from, to int, wanted func(line) bool) (found []int) {
	for i := from; i < min(to, len(s.lines)) && len(found) < count; i++ {
		if wanted(s.lines[i]) {
			found = append(found, i)
		}
	}
	return found
}

// last returns up to count wanted lines from the end of a range, the last one first.
func (s *selection) last(count, from, to int, wanted func(line) bool) (found []int) {
	for i := to - 1; i >= max(from, 0) && len(found) < count; i-- {
		if wanted(s.lines[i]) {
			found = append(found, i)
		}
	}
	return found
}
