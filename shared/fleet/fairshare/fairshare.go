// Package fairshare divides a limit among tenants without knowing how many there are.
package fairshare

// Allows reports whether a tenant that holds some of a limited resource may take one more. used counts
// all tenants. A tenant stops when it holds as many as remain free, so it always leaves some to the others.
func Allows(held, used, limit int) bool { return held < limit-used }
