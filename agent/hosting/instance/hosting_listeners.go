package instance

import (
	"context"
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
)

// listenersTimeout bounds the search for a hint, which delays a health check.
const listenersTimeout = 5 * time.Second

// engineDNS is where the engine's resolver listens in each container.
var engineDNS = netip.MustParseAddr("127.0.0.11")

// listeners returns the TCP addresses on which a container listens, or nil if they cannot be read.
func (w *worker) listeners(ctx context.Context, c containerState) []netip.AddrPort {
	if c.visibleIn(hostProc) {
		pid := strconv.Itoa(c.pid)
		return parseListeners(readProc(hostProc, pid, "net/tcp") + readProc(hostProc, pid, "net/tcp6")) // the second is absent without IPv6
	}
	ctx, cancel := context.WithTimeout(ctx, listenersTimeout)
	defer cancel()
	out, _ := w.m.engine.output(ctx, w.id, []string{"cat", "/proc/net/tcp", "/proc/net/tcp6"}) // the image may have no cat
	return parseListeners(out)
}

// parseListeners reads the listening sockets in the format of /proc/net/tcp.
func parseListeners(text string) (all []netip.AddrPort) {
	const listening, wordDigits = "0A", 8
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		if len(fields) < 4 || fields[3] != listening {
			continue
		}
		digits, portDigits, _ := strings.Cut(fields[1], ":")
		var raw []byte
		for ; len(digits) >= wordDigits; digits = digits[wordDigits:] {
			word, _ := strconv.ParseUint(digits[:wordDigits], 16, 32)
			raw = binary.NativeEndian.AppendUint32(raw, uint32(word))
		}
		ip, ok := netip.AddrFromSlice(raw)
		if port, err := strconv.ParseUint(portDigits, 16, 16); ok && err == nil && ip.Unmap() != engineDNS {
			all = append(all, netip.AddrPortFrom(ip.Unmap(), uint16(port)))
		}
	}
	slices.SortFunc(all, netip.AddrPort.Compare)
	return all
}

// loopbackHint explains a port that is open only inside the container, or returns "".
func loopbackHint(listeners []netip.AddrPort, port int) string {
	hint := ""
	for _, l := range slices.Backward(listeners) {
		switch {
		case int(l.Port()) != port:
		case !l.Addr().IsLoopback():
			return ""
		default:
			hint = fmt.Sprintf("the application listens on %s, which only its own container can reach; make it listen on 0.0.0.0", l)
		}
	}
	return hint
}

// refusalHint explains why a port refuses connections, or returns "".
func refusalHint(listeners []netip.AddrPort, port int) string {
	if len(listeners) == 0 || slices.ContainsFunc(listeners, func(l netip.AddrPort) bool { return int(l.Port()) == port }) {
		return loopbackHint(listeners, port)
	}
	return fmt.Sprintf("the application listens on %s, and not on port %d", listeners[0], port)
}
