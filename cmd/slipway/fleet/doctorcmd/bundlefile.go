package doctorcmd

import (
	"archive/tar"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"path"
	"sync"
	"time"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/version"
)

const (
	// maxBundle is the compressed size from which no further node is added. It suits the attachments of issue trackers.
	maxBundle  = 20 << 20
	bundleFull = "the bundle has reached its size limit of 20 MiB"
	bundleRoot = "slipway-bundle"
)

// bundleSummary is the command's result and, without File and Bytes, the bundle's index.json.
type bundleSummary struct {
	File          string       `json:"file,omitempty"`
	Bytes         int64        `json:"bytes,omitempty"`
	CreatedAt     time.Time    `json:"created_at"`
	ClientVersion string       `json:"client_version"`
	Cluster       string       `json:"cluster"`
	Leader        string       `json:"leader"`
	AnsweredBy    string       `json:"answered_by"`
	Nodes         []bundleNode `json:"nodes"`
}

type bundleNode struct {
	ID        string   `json:"id"`
	Role      string   `json:"role"`
	Name      string   `json:"name,omitempty"`
	Collected bool     `json:"collected"`
	Version   string   `json:"version,omitempty"`
	Directory string   `json:"directory,omitempty"`
	Problems  []string `json:"problems,omitempty"`
}

func (n bundleNode) label() string { return cmp.Or(n.Name, n.ID) }

// unsafeInPath matches what may not go into a file name. An agent chooses its own name.
var unsafeInPath = lazyregexp.New(`[^A-Za-z0-9_-]`)

func (n bundleNode) directory() string {
	name := n.ID
	if n.Name != "" {
		name = n.Name + "-" + n.ID
	}
	return path.Join(unsafeInPath.ReplaceAllString(n.Role, "_")+"s", unsafeInPath.ReplaceAllString(name, "_"))
}

// bundleFile writes the archive. It is safe for concurrent use until close.
type bundleFile struct {
	mu      sync.Mutex
	out     *countingWriter
	gzip    *gzip.Writer
	tar     *tar.Writer
	summary bundleSummary
	added   int
}

func newBundleFile(w io.Writer, index *pb.GetDiagnosticsIndexResponse) *bundleFile {
	b := &bundleFile{out: &countingWriter{w: w}, summary: bundleSummary{
		CreatedAt: time.Now().UTC().Truncate(time.Second), ClientVersion: version.String(),
		Cluster: index.GetCluster(), Leader: index.GetLeader(), AnsweredBy: index.GetAnsweredBy(),
	}}
	b.gzip = gzip.NewWriter(b.out)
	b.tar = tar.NewWriter(b.gzip)
	for _, node := range index.GetNodes() {
		b.summary.Nodes = append(b.summary.Nodes, bundleNode{ID: node.GetId(), Role: node.GetRole(), Name: node.GetName()})
	}
	return b
}

func (b *bundleFile) done() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.added
}

func (b *bundleFile) full() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.out.bytes >= maxBundle
}

// add records the report of the index's node i.
func (b *bundleFile) add(i int, report *pb.GetNodeDiagnosticsResponse) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.added++
	node := &b.summary.Nodes[i]
	node.Problems = report.GetProblems()
	if report.GetVersion() == "" {
		return nil
	}
	if b.out.bytes >= maxBundle {
		node.Problems = []string{bundleFull}
		return nil
	}
	node.Collected = true
	node.Version = report.GetVersion()
	node.Directory = node.directory()
	for _, file := range []struct{ name, text string }{
		{"version.txt", report.GetVersion() + "\n"},
		{"settings.json", report.GetSettings()},
		{"status.json", report.GetStatus()},
		{"log.txt", report.GetLog()},
		{"metrics.txt", report.GetMetrics()},
		{"goroutines.txt", report.GetGoroutines()},
	} {
		err := b.write(path.Join(node.Directory, file.name), file.text)
		if err != nil {
			return err
		}
	}
	return nil
}

func (b *bundleFile) write(name, text string) error {
	err := b.tar.WriteHeader(&tar.Header{Name: path.Join(bundleRoot, name), Mode: 0o600, Size: int64(len(text)), ModTime: b.summary.CreatedAt})
	if err != nil {
		return err
	}
	_, err = io.WriteString(b.tar, text)
	return err
}

// close adds index.json and completes the archive.
func (b *bundleFile) close() (*bundleSummary, error) {
	index, err := json.MarshalIndent(b.summary, "", "  ")
	if err != nil {
		return nil, err
	}
	err = errors.Join(b.write("index.json", string(index)+"\n"), b.tar.Close(), b.gzip.Close())
	b.summary.Bytes = b.out.bytes
	return &b.summary, err
}

type countingWriter struct {
	w     io.Writer
	bytes int64
}

func (c *countingWriter) Write(p []byte) (int, error) {
	n, err := c.w.Write(p)
	c.bytes += int64(n)
	return n, err
}
