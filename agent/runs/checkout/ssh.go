package checkout

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/shellword"
	"github.com/slipway-ci/slipway/shared/ci"
)

// sshPrologue begins the script that git and Git LFS run in place of ssh, as
// `[-p PORT] [USER@]HOST "git-upload-pack 'PATH'"`. The key depends on the path, because a
// forge's deploy key opens one repository, and ssh stops at the first key that is accepted.
const sshPrologue = `port=22 host= command=
for arg; do
	[ "$command" = -p ] && port=$arg
	host=$command command=$arg
done
host=$(printf %s "${host##*@}" | tr A-Z a-z)
path=${command#* } && path=${path% download} && path=${path#\'} && path=${path%\'}
path=${path#/} && path=${path%/} && path=${path%.git}
case "$host $port/$path/" in
`

// sshOptions make ssh ignore the host's configuration, keys, agent and shared connections.
const sshOptions = "-F /dev/null -o BatchMode=yes -o IdentitiesOnly=yes -o IdentityAgent=none -o ControlPath=none " +
	"-o PreferredAuthentications=publickey -o StrictHostKeyChecking=yes -o GlobalKnownHostsFile=/dev/null"

// What the script does for a URL without a key.
const (
	sshRefuse = `echo "slipway: this run may not use the host's SSH keys and has no git credential for $host:$path" >&2; exit 255` + "\n"
	sshAsHost = `exec sh -c "${SLIPWAY_HOST_SSH:-$(git config core.sshCommand || echo "${GIT_SSH:-ssh}")} \"\$@\"" ssh "$@"` + "\n"
)

// addSSH writes the keys and the script that selects one of them.
func (r *remote) addSSH(env []string) ([]string, error) {
	keys := slices.DeleteFunc(slices.Clone(r.access.Credentials), func(c ci.GitCredential) bool { return c.SSHKey == "" || schemeOf(c.URL) != "ssh" })
	if len(keys) == 0 && !r.access.Restricted {
		return env, nil
	}
	var err error
	if r.access.KeyDir == "" {
		r.access.KeyDir, err = os.MkdirTemp("", "slipway-git-")
	} else {
		err = os.MkdirAll(r.access.KeyDir, 0o700)
	}
	write := func(name, text string) string {
		path := filepath.Join(r.access.KeyDir, name)
		if err == nil {
			err = os.WriteFile(path, []byte(text), 0o600)
		}
		return path
	}
	script := sshPrologue
	for i, c := range slices.Backward(keys) { // longest URL first
		// OpenSSH refuses a key with CRLF line endings or without a final newline.
		key := write(fmt.Sprint("key-", i), strings.ReplaceAll(strings.TrimSpace(c.SSHKey), "\r\n", "\n")+"\n")
		hosts := write(fmt.Sprint("known-hosts-", i), c.KnownHosts+"\n")
		script += fmt.Sprintf("%s*) exec ssh %s -i %s -o %s \"$@\" ;;\n",
			shellword.Quote(sshTarget(c.URL)), sshOptions, shellword.Quote(key), shellword.Quote(`UserKnownHostsFile="`+hosts+`"`))
	}
	script += "esac\n"
	if r.access.Restricted {
		script += sshRefuse
	} else {
		script += sshAsHost
	}
	path := write("ssh", script)
	if err != nil {
		return nil, errors.Join(errors.New("cannot write the SSH keys for the checkout"), err)
	}
	for _, variable := range slices.Clone(env) {
		if command, ok := strings.CutPrefix(variable, "GIT_SSH_COMMAND="); ok {
			env = append(env, "SLIPWAY_HOST_SSH="+command)
		}
	}
	// Through sh, because /run is often mounted noexec.
	return append(env, "GIT_SSH_VARIANT=ssh", "GIT_SSH_COMMAND=sh "+shellword.Quote(path)), nil
}

// sshTarget renders a URL prefix in the form that the script compares.
func sshTarget(prefix string) string {
	address, path, _ := strings.Cut(strings.TrimPrefix(ci.CanonicalRepo(prefix), "ssh://")+"/", "/")
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		host, port = strings.Trim(address, "[]"), "22"
	}
	return host + " " + port + "/" + path
}
