package s3gate

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"io"
	"net/http"
)

// sendUpload is send for stores that may require a checksum, as buckets with Object Lock do.
// Computing one means receiving the complete body before forwarding it, so the gate starts
// only after the store has asked for it.
func (g *Gate) sendUpload(ctx context.Context, req *http.Request, data *body, c *call) (*http.Response, error) {
	rereadable := req.GetBody != nil || req.ContentLength == 0
	if req.Method != http.MethodPut || req.Header.Get("Content-Md5") != "" || req.Header.Get("X-Amz-Copy-Source") != "" || !rereadable {
		return g.send(ctx, req, data, c)
	}
	if !g.needsMD5.Load() {
		resp, err := g.send(ctx, req, data, c)
		if err != nil || !asksForMD5(resp) {
			return resp, err
		}
		_ = resp.Body.Close()
		g.needsMD5.Store(true)
	}
	req = req.Clone(ctx) // the transport may still be using the first request
	sum := md5.New()
	err := rewindBody(req)
	if err == nil {
		_, err = io.Copy(sum, req.Body)
	}
	if err == nil {
		err = rewindBody(req)
	}
	if err != nil {
		return nil, refuse(http.StatusBadRequest, "InvalidRequest",
			"The bucket requires a checksum, and this upload cannot be buffered to compute one (%v). Send Content-MD5, or upload in parts.", err)
	}
	req.Header.Set("Content-Md5", base64.StdEncoding.EncodeToString(sum.Sum(nil)))
	return g.send(ctx, req, data, c)
}

// asksForMD5 reports whether the store refused an upload for lack of a checksum. The body of
// resp stays readable.
func asksForMD5(resp *http.Response) bool {
	if resp.StatusCode != http.StatusBadRequest {
		return false
	}
	text, _ := io.ReadAll(io.LimitReader(resp.Body, maxAnswer)) // a partial error is still an error
	_ = resp.Body.Close()
	resp.Body = io.NopCloser(bytes.NewReader(text))
	return bytes.Contains(bytes.ToLower(text), []byte("content-md5"))
}
