// Company serves git with LFS, a registry and a bucket as *.corp.test, with a certificate of a new private CA.
// It writes ca.pem into its working directory, which also holds the repositories.
package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"log"
	"net/http"
	"net/http/cgi"
	"net/http/httputil"
	"net/url"
	"os"
	"time"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func certificate() (tls.Certificate, error) {
	caKey := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	ca := &x509.Certificate{
		Subject: pkix.Name{CommonName: "company"}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
	}
	ca = must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, ca, ca, caKey.Public(), caKey))))
	leaf := &x509.Certificate{Subject: pkix.Name{CommonName: "server"}, DNSNames: []string{"*.corp.test"}, NotBefore: ca.NotBefore, NotAfter: ca.NotAfter}
	signed := must(x509.CreateCertificate(rand.Reader, leaf, ca, key.Public(), caKey))
	err := os.WriteFile("ca.pem", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Raw}), 0o644)
	return tls.Certificate{Certificate: [][]byte{signed}, PrivateKey: key}, err
}

// batch offers each requested LFS object for download.
func batch(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Objects []map[string]any `json:"objects"`
	}
	_ = json.NewDecoder(r.Body).Decode(&body)
	for _, object := range body.Objects {
		oid := object["oid"].(string)
		href := fmt.Sprintf("https://www.corp.test/app/.git/lfs/objects/%s/%s/%s", oid[:2], oid[2:4], oid)
		object["actions"] = map[string]any{"download": map[string]string{"href": href}}
	}
	w.Header().Set("Content-Type", "application/vnd.git-lfs+json")
	_ = json.NewEncoder(w).Encode(body)
}

func main() {
	http.Handle("www.corp.test/", http.FileServer(http.Dir(".")))
	http.Handle("s3.corp.test/", httputil.NewSingleHostReverseProxy(must(url.Parse("http://127.0.0.1:9000"))))
	http.Handle("registry.corp.test/", httputil.NewSingleHostReverseProxy(must(url.Parse("http://127.0.0.1:5000"))))
	http.HandleFunc("git.corp.test/app.git/info/lfs/objects/batch", batch)
	http.Handle("git.corp.test/", &cgi.Handler{
		Path: "/usr/bin/git", Args: []string{"http-backend"}, Env: []string{"GIT_HTTP_EXPORT_ALL=1", "GIT_PROJECT_ROOT=" + must(os.Getwd())},
	})
	server := http.Server{Addr: "127.0.0.1:443", TLSConfig: &tls.Config{Certificates: []tls.Certificate{must(certificate())}}}
	log.Fatal(server.ListenAndServeTLS("", ""))
}
