package worktree

import (
	"archive/tar"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/klauspost/compress/zstd"

	"github.com/slipway-ci/slipway/shared/runs/sourcearchive"
)

// Archive identifies a source archive.
type Archive struct {
	// Sum is its SHA-256 in hex.
	Sum  string
	Size int64
}

// gitMembers returns the directory .git, which starts an archive because a coordinator reads no further.
func gitMembers(commit, packs string, texts map[string]string) ([]member, error) {
	var members []member
	for _, dir := range []string{".git", ".git/objects", ".git/objects/info", ".git/objects/pack", ".git/refs", ".git/refs/heads", ".git/refs/tags"} {
		members = append(members, member{Header: tar.Header{Name: dir, Typeflag: tar.TypeDir, Mode: 0o755}})
	}
	members[0].PAXRecords = map[string]string{sourcearchive.CommitRecord: commit}
	for _, name := range slices.Sorted(maps.Keys(texts)) {
		header := tar.Header{Name: ".git/" + name, Typeflag: tar.TypeReg, Mode: 0o644, Size: int64(len(texts[name]))}
		members = append(members, member{Header: header, content: strings.NewReader(texts[name])})
	}
	files, err := os.ReadDir(packs)
	if err != nil {
		return nil, err
	}
	for _, file := range files {
		m, err := fileMember(".git/objects/pack/"+file.Name(), filepath.Join(packs, file.Name()))
		if err != nil {
			return nil, err
		}
		members = append(members, m)
	}
	return members, nil
}

// writeArchive writes members, which start with gitMembers, as tar.zst without times.
func writeArchive(file *os.File, members []member) (Archive, error) {
	if slices.ContainsFunc(members, func(m member) bool { return m.PAXRecords[sourcearchive.LFSRecord] != "" }) {
		members[0].PAXRecords[sourcearchive.HasLFSRecord] = "true"
	}
	hash := sha256.New()
	z, err := zstd.NewWriter(io.MultiWriter(file, hash), zstd.WithEncoderConcurrency(1))
	if err != nil {
		return Archive{}, err
	}
	out := tar.NewWriter(z)
	buffer := make([]byte, 64<<10)
	for i := range members {
		err = members[i].write(out, buffer)
		if err != nil {
			return Archive{}, err
		}
	}
	err = errors.Join(out.Close(), z.Close())
	if err != nil {
		return Archive{}, err
	}
	size, err := file.Seek(0, io.SeekCurrent)
	return Archive{Sum: hex.EncodeToString(hash.Sum(nil)), Size: size}, err
}

func (m *member) write(out *tar.Writer, buffer []byte) error {
	m.Format = tar.FormatPAX
	err := out.WriteHeader(&m.Header)
	if err != nil {
		return err
	}
	if m.content != nil {
		_, err = io.CopyBuffer(out, m.content, buffer)
	}
	if m.file == "" {
		return err
	}
	in, err := os.Open(m.file)
	if err != nil {
		return err
	}
	defer in.Close()
	_, err = io.Copy(out, in)
	return err
}
