// Package hostusage defines the order with which a coordinator asks an agent to measure its host.
package hostusage

// Order is the kind of the agent order. The answer is a Usage in JSON.
const Order = "usage"

// Usage is what all processes of a host use. Memory and disk are in bytes.
type Usage struct {
	CPUs       float64
	CPUsUsed   float64
	Memory     float64
	MemoryUsed float64
	Disk       float64
	DiskUsed   float64
}
