package dockerproxy

import (
	"context"
	"encoding/binary"
	"hash/fnv"
	"io"
	"net"
	"net/http"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
)

// The containerd store leaves a file out of a layer if it replaces one of the same size and time, and a checkout gives
// one time to all files that it writes within a clock tick. Private engines have package layerguard. In front of the host's
// engine, the proxy gives each file of a build context a time of its own. Layers record only whole seconds.

// sessionPath matches the tunnel through which BuildKit calls its client.
var sessionPath = lazyregexp.New(`^(/v[0-9.]+)?/session$`)

const (
	// contextMethod answers with a Packet for each file's metadata, and then with the contents that BuildKit asks for.
	contextMethod = "/moby.filesync.v1.FileSync/DiffCopy"

	fieldStat    = 2 // of a Packet
	fieldPath    = 1 // of a Stat
	fieldModTime = 6

	// maxTimeOffset is below the shortest clock tick, so that files of different ticks keep their order.
	maxTimeOffset = time.Millisecond
)

// needsDistinctTimes reports whether a tunnel is a session of BuildKit with the host's containerd store.
func (p *Proxy) needsDistinctTimes(r *http.Request) bool {
	return p.cfg.Private == nil && sessionPath.MatchString(r.URL.Path) && p.traits(r.Context()).skipsEqualFiles
}

// relaySession relays the calls of BuildKit to its client.
func (p *Proxy) relaySession(ctx context.Context, client, engine net.Conn) error {
	return p.relayCalls(ctx, engine, client, func(conn *http.ClientConn) callHandler {
		return func(w http.ResponseWriter, r *http.Request) error { return serveSession(conn, w, r) }
	})
}

// serveSession passes one call of BuildKit on to its client.
func serveSession(client *http.ClientConn, w http.ResponseWriter, r *http.Request) error {
	res, err := sendCall(client, r, r.Body)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if r.URL.Path == contextMethod {
		copyResponse(w, res, &packetReader{from: res.Body})
	} else {
		copyResponse(w, res, res.Body)
	}
	return nil
}

// packetReader applies withDistinctTime to each message of a gRPC stream.
type packetReader struct {
	from    io.Reader
	pending []byte
	// unread is the rest of a message that is too large to be metadata.
	unread io.LimitedReader
}

// maxStatPacket is far more than a path, a link's target and extended attributes need.
const maxStatPacket = 1 << 20

// Read implements io.Reader.
func (p *packetReader) Read(b []byte) (int, error) {
	if len(p.pending) == 0 && p.unread.N > 0 {
		return p.unread.Read(b)
	}
	if len(p.pending) == 0 {
		err := p.next()
		if err != nil {
			return 0, err
		}
	}
	n := copy(b, p.pending)
	p.pending = p.pending[n:]
	return n, nil
}

func (p *packetReader) next() error {
	header := make([]byte, grpcHeader)
	_, err := io.ReadFull(p.from, header)
	if err != nil {
		return err
	}
	size := int64(binary.BigEndian.Uint32(header[1:]))
	isCompressed := header[0] != 0
	if isCompressed || size > maxStatPacket {
		p.pending = header
		p.unread = io.LimitedReader{R: p.from, N: size}
		return nil
	}
	packet := make([]byte, size)
	_, err = io.ReadFull(p.from, packet)
	p.pending = framed(withDistinctTime(packet))
	return err
}

// withDistinctTime adds an offset to the time in a Packet. It depends only on the path, so BuildKit still skips unchanged files.
func withDistinctTime(packet []byte) []byte {
	stats := fields(packet, fieldStat)
	if len(stats) != 1 {
		return packet
	}
	modTime := varintField(stats[0], fieldModTime)
	fraction := modTime % uint64(time.Second)
	if fraction == 0 { // the store then compares contents
		return packet
	}
	path := fnv.New64a()
	_, _ = path.Write([]byte(textField(stats[0], fieldPath))) // never fails
	offset := path.Sum64() % uint64(maxTimeOffset)
	modTime += (fraction+offset)%uint64(time.Second) - fraction // it stays within its second
	stat := protowire.AppendVarint(protowire.AppendTag(slices.Clone(stats[0]), fieldModTime, protowire.VarintType), modTime)
	return appendField(packet, fieldStat, stat) // of repeated values, the last counts
}

// varintField returns an integer field of a protobuf message, or 0.
func varintField(message []byte, want protowire.Number) (value uint64) {
	for len(message) > 0 {
		number, kind, n := protowire.ConsumeField(message)
		if n < 0 {
			return 0
		}
		if number == want && kind == protowire.VarintType {
			_, _, tag := protowire.ConsumeTag(message)
			value, _ = protowire.ConsumeVarint(message[tag:])
		}
		message = message[n:]
	}
	return value
}
