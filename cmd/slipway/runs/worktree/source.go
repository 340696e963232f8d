package worktree

import (
	"context"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// Source is what a build receives of a directory's tree. Its paths start at the tree's root.
type Source struct {
	Files []string
	// Tracked lists those of the files that are in git's index.
	Tracked []string
	// EnvFiles lists the .env files that were left out although git does not ignore them.
	EnvFiles []string
	// Submodules and Repositories list the directories that arrive empty: submodules that were
	// not requested or are not checked out, and other repositories inside the tree.
	Submodules, Repositories []string
}

// Untracked files and directories with these names are left out, because a project may have no .gitignore yet.
var (
	localFiles = []string{".env", ".env.local", ".env.*.local"}
	localDirs  = []string{"node_modules", ".venv", "venv", ".env", "__pycache__"}
)

// Source lists the tracked files, and the untracked ones that are neither ignored nor local to
// this machine. It honors .gitignore files outside of git too.
func (d *Directory) Source(ctx context.Context, submodules bool) (*Source, error) {
	s := &Source{}
	if d.InGit {
		return s, s.addTree(ctx, d, "", submodules)
	}
	repository, err := os.MkdirTemp("", "slipway-files-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(repository)
	if _, err := Git(ctx, repository, "init", "--quiet", "--bare", "--template=", repository); err != nil {
		return nil, err
	}
	return s, s.addUntracked(ctx, d, "", "--git-dir", repository, "--work-tree", d.Root)
}

// addTree adds the files of the work tree at prefix, which is "" or ends with a slash.
func (s *Source) addTree(ctx context.Context, d *Directory, prefix string, submodules bool) error {
	list, err := Git(ctx, filepath.Join(d.Root, prefix), "ls-files", "--stage", "-z")
	if err != nil {
		return fmt.Errorf("cannot list the files of %s: %w", filepath.Join(d.Root, prefix), err)
	}
	for entry := range strings.SplitSeq(list, "\x00") { // MODE OBJECT STAGE<tab>PATH
		_, name, ok := strings.Cut(entry, "\t")
		if name = prefix + name; !ok || len(s.Tracked) > 0 && s.Tracked[len(s.Tracked)-1] == name { // a conflict has several stages
			continue
		}
		s.Files, s.Tracked = append(s.Files, name), append(s.Tracked, name)
		switch {
		case !strings.HasPrefix(entry, "160000 "):
		case !submodules || !isRepository(filepath.Join(d.Root, name)):
			s.Submodules = append(s.Submodules, name)
		default:
			if err := s.addTree(ctx, d, name+"/", true); err != nil {
				return err
			}
		}
	}
	return s.addUntracked(ctx, d, prefix)
}

func (s *Source) addUntracked(ctx context.Context, d *Directory, prefix string, args ...string) error {
	args = append(args, "ls-files", "--others", "--exclude-standard", "-z")
	for _, name := range localDirs {
		if !slices.Contains(strings.Split(d.Path, "/"), name) { // else it is the project, or holds it
			args = append(args, "--exclude", name+"/")
		}
	}
	list, err := Git(ctx, filepath.Join(d.Root, prefix), args...)
	if err != nil {
		return fmt.Errorf("cannot list the files of %s: %w", filepath.Join(d.Root, prefix), err)
	}
	var names, environments []string
	for name := range strings.FieldsFuncSeq(list, func(r rune) bool { return r == 0 }) {
		names = append(names, prefix+name)
		// A virtual environment can have any name. `python -m venv .` makes one of the project itself.
		if dir, file := path.Split(prefix + name); file == "pyvenv.cfg" && !strings.HasPrefix(d.Path+"/", dir) {
			environments = append(environments, dir)
		}
	}
	for _, name := range names {
		switch {
		case slices.ContainsFunc(environments, func(dir string) bool { return strings.HasPrefix(name, dir) }):
		case strings.HasSuffix(name, "/"): // git lists only another repository in this way
			s.Files, s.Repositories = append(s.Files, name), append(s.Repositories, strings.TrimSuffix(name, "/"))
		case isLocalFile(name):
			s.EnvFiles = append(s.EnvFiles, name)
		default:
			s.Files = append(s.Files, name)
		}
	}
	return nil
}

func isLocalFile(name string) bool {
	return slices.ContainsFunc(localFiles, func(pattern string) bool {
		matches, _ := path.Match(pattern, path.Base(name)) // the patterns are valid
		return matches
	})
}

// maxLinks is how many symbolic links Linux follows in one path.
const maxLinks = 40

// Resolve returns where a path of the tree leads, and the symbolic links on the way. The target
// need not exist. Resolve fails for a link that would not work in a copy of the tree.
func (t *Tree) Resolve(name string) (target string, links []string, err error) {
	target = "."
	for rest := strings.Split(name, "/"); len(rest) > 0; {
		next := path.Join(target, rest[0])
		rest = rest[1:]
		if next == ".." && len(links) == 0 {
			return "", nil, fmt.Errorf("%s is outside %s", name, t.Root)
		} else if next == ".." {
			return "", nil, fmt.Errorf("%s is a symbolic link that leads outside %s", links[len(links)-1], t.Root)
		}
		to, err := os.Readlink(filepath.Join(t.Root, next))
		switch {
		case err != nil: // not a link
			target = next
		case filepath.IsAbs(to):
			return "", nil, fmt.Errorf("%s is a symbolic link to the absolute path %s", next, to)
		case len(links) == maxLinks:
			return "", nil, fmt.Errorf("%s is in a loop of symbolic links", next)
		default:
			links, rest = append(links, next), append(strings.Split(filepath.ToSlash(to), "/"), rest...)
		}
	}
	return target, links, nil
}
