package process

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

var gitPatternEscaper = strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`, " ", `\ `, "\n", "?")

// excludeFromGit hides a mount's symlink from the repository in dir, if that contains it. A pattern such
// as "node_modules/" matches only directories, so git would stage the link.
func excludeFromGit(dir, link string) error {
	name, inside := strings.CutPrefix(filepath.Clean(link), dir+"/")
	if !inside {
		return nil
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	err = root.Mkdir(".git/info", 0o755)
	if err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	f, err := root.OpenFile(".git/info/exclude", os.O_WRONLY|os.O_APPEND|os.O_CREATE|syscall.O_NONBLOCK, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteString("\n/" + gitPatternEscaper.Replace(name) + "\n")
	return errors.Join(err, f.Close())
}
