package hosted

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"maps"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/klauspost/compress/zstd"
)

const (
	// responseLife is how long a response is kept after its last use. A limit on size would evict
	// every response before its next poll, once there are enough repositories. The rate limit
	// bounds how many new responses arrive in this time.
	responseLife = 2 * time.Hour
	// maxResponseBytes bounds the compressed bodies on a forge without a rate limit. It is enough for
	// about 10,000 repositories. Beyond it, new responses are not kept.
	maxResponseBytes = 512 << 20
	sweepInterval    = 5 * time.Minute
)

// responses keeps the latest response for each URL, so that it can be revalidated. GitHub does not
// count a request that it answers with 304. The zero value is ready for concurrent use.
type responses struct {
	mu    sync.Mutex
	byURL map[string]*response
	bytes int
	swept time.Time

	start        sync.Once
	compressor   *zstd.Encoder
	decompressor *zstd.Decoder
}

// response is a stored response.
type response struct {
	link         string // the header for paging
	compressed   []byte
	decompressor *zstd.Decoder
	// decoded is what DecodeOnce has made of the body.
	decoded atomic.Value
	used    time.Time // guarded by responses.mu

	mu sync.Mutex
	// etag is valid for requests with these credentials. It is derived if it follows derivedETag.
	etag, credentials string
	derived           bool
}

func (s *responses) get(url string) *response {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.byURL[url]
	if r != nil {
		r.used = time.Now()
	}
	return r
}

// put stores the response to req, if it can be revalidated.
func (s *responses) put(req *http.Request, header http.Header, body []byte) {
	etag := header.Get("ETag")
	isObject := strings.Contains(req.URL.Path, "/git/trees/") || strings.Contains(req.URL.Path, "/git/blobs/") // Objects keeps those
	if etag == "" || isObject {
		return
	}
	s.start.Do(func() { // the constructors fail only for invalid options
		s.compressor, _ = zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<18), zstd.WithEncoderLevel(zstd.SpeedFastest))
		s.decompressor, _ = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))
	})
	r := &response{
		link: header.Get("Link"), compressed: bytes.Clone(s.compressor.EncodeAll(body, nil)), decompressor: s.decompressor,
		used: time.Now(), etag: etag, credentials: credentials(req),
	}
	r.derived = strings.TrimPrefix(etag, "W/") == derivedETag(r.credentials, body)

	url := req.URL.String()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byURL == nil {
		s.byURL = map[string]*response{}
	}
	if old := s.byURL[url]; old != nil {
		s.bytes -= len(old.compressed)
		delete(s.byURL, url)
	}
	s.sweep(r.used)
	if s.bytes+len(r.compressed) <= maxResponseBytes {
		s.bytes += len(r.compressed)
		s.byURL[url] = r
	}
}

func (s *responses) sweep(now time.Time) {
	if now.Sub(s.swept) < sweepInterval {
		return
	}
	s.swept = now
	maps.DeleteFunc(s.byURL, func(_ string, r *response) bool {
		expired := now.Sub(r.used) > responseLife
		if expired {
			s.bytes -= len(r.compressed)
		}
		return expired
	})
}

// credentials returns the part of a request that GitHub's ETags depend on.
func credentials(req *http.Request) string {
	return req.Header.Get("Accept") + ":" + req.Header.Get("Authorization") + ":"
}

// derivedETag returns the ETag that GitHub is known to give a body. GitHub does not document the formula,
// so it applies only to responses that have confirmed it. A wrong guess costs one request.
func derivedETag(credentials string, body []byte) string {
	hash := sha256.New()
	hash.Write([]byte(credentials))
	hash.Write(body)
	return `"` + hex.EncodeToString(hash.Sum(nil)) + `"`
}

// etagFor returns the ETag to revalidate the response with. An App's token changes every hour, and with it every ETag.
func (r *response) etagFor(req *http.Request) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	current := credentials(req)
	if !r.derived || current == r.credentials {
		return r.etag
	}
	body, err := r.body()
	if err == nil {
		weakness, _, _ := strings.Cut(r.etag, `"`)
		r.etag, r.credentials = weakness+derivedETag(current, body), current
	}
	return r.etag
}

func (r *response) body() ([]byte, error) { return r.decompressor.DecodeAll(r.compressed, nil) }

// storedBody is the body of a revalidated response. It is decompressed when it is read.
type storedBody struct {
	of     *response
	reader io.Reader
}

func (b *storedBody) Read(p []byte) (int, error) {
	if b.reader == nil {
		body, err := b.of.body()
		if err != nil {
			return 0, err
		}
		b.reader = bytes.NewReader(body)
	}
	return b.reader.Read(p)
}

func (*storedBody) Close() error { return nil }

// DecodeOnce returns decode's result for the body of a Transport's response, and closes it. While the response is
// unchanged, it returns the earlier result, which callers must not modify. A page of pull requests has 360 KB.
func DecodeOnce[T any](body io.ReadCloser, decode func(io.Reader) (T, error)) (T, error) {
	defer body.Close()
	stored, ok := body.(*storedBody)
	if !ok {
		return decode(body)
	}
	value, ok := stored.of.decoded.Load().(T)
	if ok {
		return value, nil
	}
	value, err := decode(body)
	if err == nil {
		stored.of.decoded.CompareAndSwap(nil, value)
	}
	return value, err
}
