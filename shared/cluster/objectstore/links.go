package objectstore

import "net/http"

// LinkClient returns a client for presigned URLs of the store. It has the store's CA certificates and
// proxy settings, and no credentials.
func (s *S3) LinkClient() *http.Client { return s.http }
