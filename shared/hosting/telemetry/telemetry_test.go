package telemetry

import (
	"testing"
	"time"
)

func TestQuantile(t *testing.T) {
	var v Values
	if _, ok := v.Quantile(0.5); ok {
		t.Error("no requests have a latency")
	}
	v.Latency[Bucket(100*time.Millisecond)], v.Latency[Bucket(time.Hour)] = 90, 10
	for q, want := range map[float64]time.Duration{0.45: 75 * time.Millisecond, 0.9: 100 * time.Millisecond, 0.99: time.Minute} {
		if got, _ := v.Quantile(q); got != want {
			t.Errorf("quantile %v is %s, want %s", q, got, want)
		}
	}
}
