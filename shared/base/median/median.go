// Package median has the one definition of the median that every figure uses.
package median

import "slices"

// Of returns the middle value, or the mean of the two middle values. It returns zero without any.
func Of[T ~int64 | ~float64](values []T) T {
	if len(values) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(values))
	return OfRanks(len(sorted), func(rank int) T { return sorted[rank] })
}

// OfRanks is Of for count values, of which at returns the one at a position in ascending order. The first is 0.
func OfRanks[T ~int64 | ~float64](count int, at func(rank int) T) T {
	return (at((count-1)/2) + at(count/2)) / 2
}
