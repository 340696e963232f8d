package ci

import "time"

// PreparationPart is one thing that an agent provided before a step started. The parts of an attempt overlap.
type PreparationPart struct {
	Kind      string    // checkout, image, inputs or cache
	Name      string    // of the image, or the cache's path
	StartedAt time.Time // by the agent's clock
	Duration  time.Duration
	Bytes     int64 // downloaded; 0 if the host had everything
}
