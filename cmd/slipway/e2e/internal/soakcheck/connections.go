package soakcheck

import "strings"

// GoroutinesPerConnection is the number of goroutines that an HTTP/1 client keeps for a connection.
const GoroutinesPerConnection = 2

// CountIdleConnections returns the number of HTTP/1 client connections without a response, by a dump of
// all stacks. It omits a connection whose response body was never closed, which is a leak.
func CountIdleConnections(dump string) (count int64) {
	for stack := range strings.SplitSeq(dump, "\n\n") {
		if strings.Contains(stack, "net/http.(*persistConn).readLoop") && strings.Contains(stack, "bufio.(*Reader).Peek") {
			count++
		}
	}
	return count
}
