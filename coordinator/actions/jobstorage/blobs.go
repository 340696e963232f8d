package jobstorage

import (
	"cmp"
	"crypto/rand"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

// maxBlockList holds Azure's maximum of 50,000 blocks.
const maxBlockList = 8 << 20

// putBlob serves the operations of Azure's block blobs that GitHub's clients use: Put Blob, Put Block and Put Block List.
func (s session) putBlob(w http.ResponseWriter, r *http.Request) error {
	u, err := s.requested(r)
	if err != nil {
		return err
	}
	switch query := r.URL.Query(); query.Get("comp") {
	case "":
		if err = s.admit(u, r.ContentLength); err == nil {
			err = s.commit(r.Context(), u, r.Body, r.ContentLength)
		}
	case "block":
		err = s.putBlock(r.Context(), u, s.store.digest("block", query.Get("blockid")), r.Body, r.ContentLength)
	case "blocklist":
		err = s.putBlockList(r, u)
	default:
		err = ci.Errorf(ci.Unsupported, "only block blobs are supported, not comp=%s", ci.Cut(query.Get("comp"), 40))
	}
	if err != nil {
		return err
	}
	w.Header().Set("X-Ms-Request-Id", rand.Text()) // BuildKit requires one
	w.WriteHeader(http.StatusCreated)
	return nil
}

func (s session) putBlockList(r *http.Request, u *upload) error {
	var list struct {
		XMLName xml.Name `xml:"BlockList"`
		IDs     []string `xml:",any"`
	}
	if err := xml.NewDecoder(io.LimitReader(r.Body, maxBlockList)).Decode(&list); err != nil {
		return ci.Errorf(ci.Invalid, "cannot read the block list: %w", err)
	}
	all, err := s.list(r.Context(), s.blockPrefix(u.ID))
	if err != nil {
		return err
	}
	unused := map[string]objectstore.Object{}
	for _, o := range all {
		unused[o.Key] = o
	}
	var blocks []objectstore.Object
	for _, id := range list.IDs {
		o, ok := unused[s.blockPrefix(u.ID)+s.store.digest("block", id)]
		if !ok {
			return ci.Errorf(ci.Invalid, "block %q was not uploaded, or is listed twice", ci.Cut(id, 100))
		}
		delete(unused, o.Key)
		blocks = append(blocks, o)
	}
	return s.join(r.Context(), u, blocks)
}

// parseRange parses FIRST-LAST or FIRST- within size bytes, and returns the start and the length.
func parseRange(text string, size int64) (start, length int64, ok bool) {
	from, to, found := strings.Cut(text, "-")
	first, err := strconv.ParseUint(from, 10, 62)
	if !found || err != nil {
		return 0, 0, false
	}
	last := size - 1
	if to != "" {
		n, err := strconv.ParseUint(to, 10, 62)
		if err != nil {
			return 0, 0, false
		}
		last = min(last, int64(n))
	}
	return int64(first), last - int64(first) + 1, int64(first) <= last
}

// send answers with a content that is verified at its end. It reads all of it also for a range,
// and withholds the last byte until then. After an error, the client has a short response.
func send(w http.ResponseWriter, r *http.Request, content io.Reader, size int64) error {
	start, length, status := int64(0), size, http.StatusOK
	if text, ranged := strings.CutPrefix(cmp.Or(r.Header.Get("X-Ms-Range"), r.Header.Get("Range")), "bytes="); ranged {
		var ok bool
		if start, length, ok = parseRange(text, size); !ok {
			w.Header().Set("Content-Range", fmt.Sprintf("bytes */%d", size))
			w.WriteHeader(http.StatusRequestedRangeNotSatisfiable)
			return nil
		}
		status = http.StatusPartialContent
		w.Header().Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", start, start+length-1, size))
	}
	w.Header().Set("Content-Length", strconv.FormatInt(length, 10))
	w.WriteHeader(status)
	if r.Method == http.MethodHead || length == 0 {
		return nil
	}
	if _, err := io.CopyN(io.Discard, content, start); err != nil {
		return err
	}
	if _, err := io.CopyN(w, content, length-1); err != nil {
		return err
	}
	last := make([]byte, 1)
	if _, err := io.ReadFull(content, last); err != nil {
		return err
	}
	if _, err := io.Copy(io.Discard, content); err != nil {
		return err
	}
	_, err := w.Write(last)
	return err
}
