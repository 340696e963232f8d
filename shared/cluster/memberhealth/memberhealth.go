// Package memberhealth judges a coordinator's disk and certificates, for the cluster's status, the
// metrics and `slipway doctor`.
package memberhealth

import (
	"crypto/x509"
	"fmt"
	"syscall"
	"time"
)

const (
	// A disk is low with less than minFree, or a quarter of a small disk, and with less than a tenth unless that is ampleFree.
	minFree   = 2 << 30
	ampleFree = 10 << 30
	// Notice is how long before its end a certificate that an operator must replace counts as expiring.
	Notice = 14 * 24 * time.Hour
)

// Report is one coordinator's view of its own host.
type Report struct {
	Disk         Disk
	Certificates []Certificate
	// MissingDrivers are the paths of the scaling drivers that a group uses and this host cannot run.
	MissingDrivers []string
	// NoDescriptors says that the process has run out of file descriptors.
	NoDescriptors bool
}

// Warnings returns what an operator must repair.
func (r Report) Warnings(now time.Time) []string {
	var warnings []string
	if r.Disk.Low() {
		warnings = append(warnings, r.Disk.String()+"; the coordinator stops when it is full")
	}
	if r.NoDescriptors {
		warnings = append(warnings, "it has run out of file descriptors and cannot accept connections; raise its limit (LimitNOFILE, ulimit -n) and restart it")
	}
	for _, driver := range r.MissingDrivers {
		warnings = append(warnings, "the scaling driver "+driver+" is missing or not executable; scaling stops while this coordinator leads")
	}
	for _, c := range r.Certificates {
		if c.Due(now) {
			warnings = append(warnings, c.Describe(now)+"; "+c.Remedy)
		}
	}
	return warnings
}

// Disk is the file system of a data directory. Its zero value is not low.
type Disk struct {
	Dir                string
	Free, Size         uint64 // bytes, without those reserved for root
	FreeInodes, Inodes uint64 // 0 if there is no limit
}

// MeasureDisk returns the file system of dir.
func MeasureDisk(dir string) (Disk, error) {
	var st syscall.Statfs_t
	err := syscall.Statfs(dir, &st)
	if err != nil {
		return Disk{}, fmt.Errorf("cannot measure the disk of %s: %w", dir, err)
	}
	block := uint64(st.Bsize)
	return Disk{Dir: dir, Free: st.Bavail * block, Size: (st.Blocks - st.Bfree + st.Bavail) * block, FreeInodes: st.Ffree, Inodes: st.Files}, nil
}

// Low reports whether the disk is nearly full.
func (d Disk) Low() bool {
	return d.Free < min(minFree, d.Size/4) || d.Free < min(ampleFree, d.Size/10) || d.fewInodes()
}

func (d Disk) fewInodes() bool { return d.FreeInodes < d.Inodes/10 }

// String says how much is free.
func (d Disk) String() string {
	if d.fewInodes() {
		return fmt.Sprintf("the disk of %s has %d of %d inodes free", d.Dir, d.FreeInodes, d.Inodes)
	}
	return fmt.Sprintf("the disk of %s has %d of %d MiB free", d.Dir, d.Free>>20, d.Size>>20)
}

// Certificate is a certificate that a coordinator serves.
type Certificate struct {
	Name     string
	NotAfter time.Time
	Notice   time.Duration // how long before NotAfter it should have been replaced
	Remedy   string
}

// APICertificate describes the chain in tls.cert_file, which ends with the first of its certificates.
func APICertificate(file string, chain [][]byte) Certificate {
	c := Certificate{Name: "the API's certificate " + file, Notice: Notice, Remedy: "replace tls.cert_file and tls.key_file"}
	for i, der := range chain {
		cert, err := x509.ParseCertificate(der)
		switch {
		case err != nil:
		case i == 0:
			c.NotAfter = cert.NotAfter
		case cert.NotAfter.Before(c.NotAfter):
			c.NotAfter = cert.NotAfter
			c.Name = fmt.Sprintf("the issuer's certificate %q in %s", cert.Subject.CommonName, file)
		}
	}
	return c
}

// Due reports whether the certificate has expired or soon will.
func (c Certificate) Due(now time.Time) bool { return c.NotAfter.Sub(now) < c.Notice }

// Describe says when the certificate ends.
func (c Certificate) Describe(now time.Time) string {
	end := c.NotAfter.UTC().Format("2006-01-02 15:04 UTC")
	if now.After(c.NotAfter) {
		return c.Name + " expired on " + end
	}
	return c.Name + " expires on " + end
}
