package worktree

import (
	"archive/tar"
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/forges/lfs"
	"github.com/slipway-ci/slipway/shared/runs/sourcearchive"
)

// member is an entry of an archive. A regular file has its bytes in content, or else in file.
type member struct {
	tar.Header
	content io.Reader
	file    string
	// lacksLFS marks a Git LFS pointer whose content the user has not fetched.
	lacksLFS bool
}

func fileMember(name, file string) (member, error) {
	m := member{Header: tar.Header{Name: name, Typeflag: tar.TypeReg, Mode: 0o644}}
	err := m.useFile(file)
	return m, err
}

func (m *member) useFile(file string) error {
	info, err := os.Stat(file)
	if err == nil {
		m.content, m.file, m.Size = nil, file, info.Size()
	}
	return err
}

// checkOut returns entries of a tree as a checkout on an agent would write them, and the index of that tree.
// The members' names start with dir.
func (s *Snapshot) checkOut(ctx context.Context, tree, dir string, entries []treeEntry) (members []member, index string, _ error) {
	index = s.scratch.newIndex()
	git := s.scratch.agentsGit().withIndex(index)
	_, err := git.run(ctx, "", "read-tree", tree)
	if err != nil {
		return nil, "", err
	}
	members, err = s.readBlobs(ctx, git, dir, entries)
	if err != nil {
		return nil, "", err
	}
	return members, index, s.applyAttributes(ctx, git, dir, members)
}

// readBlobs returns a member for each entry, with the bytes of its object. One file holds them all, which is much faster than a file for each.
func (s *Snapshot) readBlobs(ctx context.Context, git gitRunner, dir string, entries []treeEntry) ([]member, error) {
	members := make([]member, len(entries))
	var blobs []*member
	var objects strings.Builder
	for i, e := range entries {
		members[i] = member{Header: tar.Header{Name: dir + e.name, Typeflag: tar.TypeReg, Mode: 0o644}}
		switch e.mode {
		case modeRemoved:
			members[i].Typeflag = sourcearchive.TypeRemoved
			continue
		case modeSubmodule:
			members[i] = submoduleDirectory(dir+e.name, ci.SubmoduleMissing)
			continue
		case modeLink:
			members[i].Typeflag, members[i].Mode = tar.TypeSymlink, 0o777
		case modeExecutable:
			members[i].Mode = 0o755
		}
		blobs = append(blobs, &members[i])
		objects.WriteString(e.object + "\n")
	}
	file, err := s.scratch.newFile()
	if err == nil {
		err = git.stream(ctx, objects.String(), file, "cat-file", "--batch=%(objectsize)", "--buffer")
	}
	if err != nil {
		return nil, err
	}
	// Each object has a line with its size, its bytes, and a newline.
	in := bufio.NewReader(io.NewSectionReader(file, 0, sourcearchive.MaxBytes))
	var offset int64
	for _, m := range blobs {
		var size int64
		line, _ := in.ReadString('\n') // an incomplete line has no size
		_, err = fmt.Sscanf(line, "%d\n", &size)
		if err == nil {
			_, err = in.Discard(int(size) + 1)
		}
		if err != nil {
			return nil, fmt.Errorf("cannot read %s from git (%s): %w", m.Name, strings.TrimSpace(line), err)
		}
		content := io.NewSectionReader(file, offset+int64(len(line)), size)
		offset += int64(len(line)) + size + 1
		if m.Typeflag == tar.TypeReg {
			m.content, m.Size = content, size
			continue
		}
		target, err := io.ReadAll(content)
		if err != nil {
			return nil, err
		}
		m.Linkname = string(target)
	}
	return members, nil
}

// applyAttributes changes the files that a checkout converts, or that Git LFS replaces.
func (s *Snapshot) applyAttributes(ctx context.Context, git gitRunner, dir string, members []member) error {
	files := map[string]*member{}
	var names strings.Builder
	for i, m := range members {
		if m.Typeflag == tar.TypeReg {
			files[strings.TrimPrefix(m.Name, dir)] = &members[i]
			names.WriteString(strings.TrimPrefix(m.Name, dir) + "\x00")
		}
	}
	out, err := git.run(ctx, names.String(), "check-attr", "--cached", "--all", "-z", "--stdin")
	if err != nil {
		return err
	}
	var converted []string
	inLFS := map[string]bool{}
	for record := range slices.Chunk(strings.Split(out, "\x00"), 3) { // path, attribute, value
		if len(record) < 3 {
			break
		}
		setting := record[1] + "=" + record[2]
		inLFS[record[0]] = inLFS[record[0]] || setting == "filter=lfs"
		if inLFS[record[0]] || setting == "eol=crlf" || setting == "ident=set" || record[1] == "working-tree-encoding" {
			converted = append(converted, record[0])
		}
	}
	if len(converted) == 0 {
		return nil
	}
	// Temporary names work on file systems that ignore case.
	out, err = git.run(ctx, strings.Join(slices.Compact(converted), "\x00")+"\x00", "checkout-index", "--temp", "-z", "--stdin")
	for _, record := range records(out) {
		temporary, name, _ := strings.Cut(record, "\t")
		err = files[name].useFile(filepath.Join(git.dir, temporary))
		if err != nil {
			return err
		}
		if inLFS[name] {
			s.replacePointer(files[name])
		}
	}
	return err
}

func submoduleDirectory(name, state string) member {
	return member{Header: tar.Header{Name: name, Typeflag: tar.TypeDir, Mode: 0o755, PAXRecords: map[string]string{ci.SubmoduleRecord: state}}}
}

// replacePointer gives a Git LFS file its content, from the store of the user's repository.
func (s *Snapshot) replacePointer(m *member) {
	id := lfs.ObjectID(os.DirFS(filepath.Dir(m.file)), filepath.Base(m.file), m.Size)
	if id == "" {
		return
	}
	for _, r := range append([]*repository{s.root}, s.submodules...) {
		if m.useFile(filepath.Join(r.lfsObjects, id[:2], id[2:4], id)) == nil {
			m.PAXRecords = map[string]string{sourcearchive.LFSRecord: id}
			return
		}
	}
	m.lacksLFS = true
}

// withSubmodules adds the files of the checked-out submodules. Each directory precedes its files.
func (s *Snapshot) withSubmodules(ctx context.Context, members []member) ([]member, error) {
	if s.opt.Submodules != SubmodulesBesideCommit {
		return members, nil
	}
	for _, sub := range s.submodules {
		entries, err := s.diff(ctx, "", sub.tree)
		if err != nil {
			return nil, err
		}
		files, _, err := s.checkOut(ctx, sub.tree, sub.dir, entries)
		if err != nil {
			return nil, err
		}
		dir := strings.TrimSuffix(sub.dir, "/")
		members = slices.DeleteFunc(members, func(m member) bool { return m.Name == dir })
		members = slices.Concat(members, []member{submoduleDirectory(dir, ci.SubmodulePresent)}, files)
	}
	return members, nil
}
