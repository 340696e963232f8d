package checkout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/agent/identity/mask"
	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/forges/gitlogin"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
)

// Access says with which credentials a checkout may reach repositories. The zero value is
// the login of the agent's user.
type Access struct {
	// Restricted denies everything that belongs to the host: its git configuration,
	// credential helpers, netrc, SSH keys and agent, and local paths.
	Restricted bool
	// Credentials apply to the repository, its submodules and their LFS servers. The one
	// with the longest matching URL is used, in place of the host's login.
	Credentials []ci.GitCredential
	// KeyDir is created for SSH keys and deleted when the checkout ends. It should be in
	// memory; default a temporary directory.
	KeyDir string
}

// remote runs the git commands of one checkout that use the network. Passwords reach git
// through its environment and keys through KeyDir, so neither is in a command line or in a
// repository's configuration.
type remote struct {
	m      *Manager
	repo   string // without a password
	sha256 bool   // the repository's object format
	access Access // its Credentials are sorted, shortest URL first
	env    []string
	// upFront are the variables that make git send passwords without waiting for a 401. It is empty without passwords.
	upFront []string
	masker  *mask.Masker // for error text, in which a server may echo a password
	purpose string       // separates the mirror of a variant from all others
}

// openRemote prepares the environment for a request. The caller must call close.
func (m *Manager) openRemote(req Request) (*remote, error) {
	r := &remote{m: m, sha256: len(req.Source.SHA) == sha256Length}
	if req.Access != nil {
		r.access = *req.Access
	}
	var login string
	r.repo, login = ci.SplitRepoLogin(req.Source.Repo)
	if strings.HasPrefix(r.repo, "-") {
		return nil, ci.Errorf(ci.Invalid, "cannot check out %q: git would take it for an option", r.repo)
	}
	if r.access.Restricted && !slices.Contains(networkProtocols, schemeOf(r.repo)) {
		return nil, ci.Errorf(ci.Forbidden, "cannot check out %s: without host access, the repository must have an https, http, ssh or git URL", r.repo)
	}
	creds := slices.Concat(urlCredentials(r.repo, login), r.access.Credentials)
	slices.Reverse(creds) // of equal URLs, the first must end up last
	slices.SortStableFunc(creds, func(a, b ci.GitCredential) int {
		return cmp.Compare(len(ci.CanonicalRepo(a.URL)), len(ci.CanonicalRepo(b.URL)))
	})
	r.access.Credentials = creds
	return r.configure()
}

// withoutHostLogins returns a remote that has only r's passwords. The caller must call close.
func (r *remote) withoutHostLogins() (*remote, error) {
	passwords := slices.DeleteFunc(slices.Clone(r.access.Credentials), func(c ci.GitCredential) bool { return !isPassword(c) })
	other := &remote{m: r.m, repo: r.repo, sha256: r.sha256, access: Access{Restricted: true, Credentials: passwords}}
	return other.configure()
}

// configure builds the environment from the remote's access.
func (r *remote) configure() (*remote, error) {
	env, config := r.m.hostEnv(), r.m.baseConfig()
	if r.access.Restricted {
		env, config = isolatedEnv(env), append(config, isolatedConfig()...)
	}
	env, config, err := r.addPasswords(env, config)
	if err == nil {
		env, err = r.addSSH(env)
	}
	if err != nil {
		return nil, errors.Join(err, r.close())
	}
	r.env = gitEnv(env, config)
	headers := r.loginHeaders()
	if len(headers) > 0 {
		r.upFront = gitEnv(nil, slices.Concat(config, headers))
	}
	return r, nil
}

func (r *remote) close() error {
	if r.access.KeyDir == "" {
		return nil
	}
	return os.RemoveAll(r.access.KeyDir)
}

func (r *remote) git(ctx context.Context, dir string, args ...string) error {
	_, err := r.output(ctx, dir, args...)
	return err
}

// output sends the passwords with git's first request. If the server declines that, git may follow redirects, and
// offers them on request.
func (r *remote) output(ctx context.Context, dir string, args ...string) (string, error) {
	out, err := r.m.run(ctx, dir, slices.Concat(r.env, r.upFront), r.masker, nil, args...)
	if err != nil && len(r.upFront) > 0 && gitlogin.Declined(err.Error()) {
		return r.m.run(ctx, dir, r.env, r.masker, nil, args...)
	}
	return out, err
}

// identity says with what rights the repository is fetched. Checkouts share a mirror only if
// it is equal, because a commit that is in the mirror is handed out while the server is unavailable.
func (r *remote) identity() string {
	id := r.repo + r.purpose
	if r.access.Restricted {
		id += "\nrestricted"
	}
	if r.sha256 { // a mirror has one object format
		id += "\nsha256"
	}
	if c := r.credential(); c != nil {
		id += "\n" + ci.CanonicalRepo(c.URL)
	}
	return id
}

// variant returns a remote with the same logins, whose mirror only serves one purpose of r's checkouts.
func (r *remote) variant(repo, purpose string) *remote {
	other := *r
	other.repo = repo
	other.purpose = fmt.Sprintf("\x00%s of %q", purpose, r.identity())
	return &other
}

// credential returns the one for the repository itself, or nil.
func (r *remote) credential() *ci.GitCredential {
	for _, c := range slices.Backward(r.access.Credentials) {
		if ci.RepoHasPrefix(r.repo, c.URL) {
			return &c
		}
	}
	return nil
}

// hint says what to do about a failed fetch that had no credentials at all.
func (r *remote) hint() string {
	if !r.access.Restricted || r.credential() != nil {
		return ""
	}
	return " (this run may not use the host's git login and has no git credential for this URL; see `slipway credential --help`)"
}

// denialSigns match what git, ssh and the forges print for a rejected login. A forge reports a repository
// that the login may not read as missing.
var denialSigns = lazyregexp.New(`(?i)authentication failed|could not read (username|password)|returned error: 40[13]|` +
	`permission denied \(|access denied|unauthorized|not authorized|repository ('.*' )?not found|cannot find repository|` +
	`you do(n't| not) have (access|permission)`)

// isDenial distinguishes an origin that refuses access from an unavailable one, which a mirror may stand in for.
func isDenial(err error) bool { return err != nil && denialSigns.MatchString(err.Error()) }

// urlCredentials turns the userinfo of an HTTP URL into credentials. They also cover the rest
// of the host, because submodules with relative URLs inherit the userinfo.
func urlCredentials(repo, login string) []ci.GitCredential {
	scheme, rest, _ := strings.Cut(ci.CanonicalRepo(repo), "://")
	if login == "" || scheme != "http" && scheme != "https" {
		return nil
	}
	decode := func(s string) string {
		if plain, err := url.PathUnescape(s); err == nil {
			return plain
		}
		return s // git takes a stray % literally too
	}
	user, password, _ := strings.Cut(login, ":")
	host, _, _ := strings.Cut(rest, "/")
	return []ci.GitCredential{
		{URL: repo, Username: decode(user), Password: decode(password)},
		{URL: scheme + "://" + host, Username: decode(user), Password: decode(password)},
	}
}

func schemeOf(repo string) string {
	scheme, _, _ := strings.Cut(ci.CanonicalRepo(repo), "://")
	if scheme == "ssh" && !strings.Contains(repo, "://") && strings.Contains(repo, "::") && !strings.Contains(repo, "[") {
		return "" // HELPER::ADDRESS
	}
	return scheme
}

// rejectedVariable names the prefix of the files that mark rejected logins. Git LFS would retry one without end.
const rejectedVariable = "SLIPWAY_GIT_REJECTED"

// credentialHelper offers the login in the variable NAME until a server has rejected it.
const credentialHelper = `!f() { mark=${` + rejectedVariable + `:+$` + rejectedVariable + `.NAME}; ` +
	`if [ "$1" = erase ] && [ -n "$mark" ]; then : >"$mark"; ` +
	`elif [ "$1" = get ] && [ ! -e "$mark" ]; then printf '%s\n' "$NAME"; fi; }; f`

// addPasswords configures a credential helper for each password.
func (r *remote) addPasswords(env []string, config []setting) ([]string, []setting, error) {
	secrets := hostnet.Current().Secrets()
	for i, c := range r.access.Credentials {
		if !isPassword(c) {
			continue
		}
		if strings.ContainsAny(c.Username+c.Password, "\r\n\x00") {
			return nil, nil, ci.Errorf(ci.Invalid, "cannot use the git credential for %s: it contains a line break or NUL", ci.RedactRepo(c.URL))
		}
		secrets = append(secrets, cmp.Or(c.Password, c.Username)) // a token may stand in place of the user
		secrets = append(secrets, gitlogin.Encode(c.Username, c.Password))
		variable := fmt.Sprintf("SLIPWAY_GIT_LOGIN_%d", i)
		env = append(env, fmt.Sprintf("%s=username=%s\npassword=%s", variable, c.Username, c.Password))
		helper := strings.ReplaceAll(credentialHelper, "NAME", variable)
		for _, u := range prefixesOf(c) {
			// The empty value drops the helpers of shorter URLs and of the host, which git
			// would ask first, and then ask to store the password. Git LFS passes the path
			// to helpers only with useHttpPath.
			key := "credential." + u + "."
			config = append(config, setting{key + "helper", ""}, setting{key + "helper", helper}, setting{key + "useHttpPath", "true"})
		}
	}
	r.masker = mask.New(secrets...)
	return env, config, nil
}

// loginHeaders returns the configuration that sends each password without being asked.
func (r *remote) loginHeaders() (config []setting) {
	for _, c := range r.access.Credentials {
		if !isPassword(c) {
			continue
		}
		for _, prefix := range prefixesOf(c) {
			for _, s := range gitlogin.Settings(prefix, c.Username, c.Password) {
				config = append(config, setting{s.Key, s.Value})
			}
		}
	}
	return config
}

func isPassword(c ci.GitCredential) bool {
	scheme := schemeOf(c.URL)
	return scheme == "http" || scheme == "https"
}

// prefixesOf returns the URLs for which git must use a credential.
func prefixesOf(c ci.GitCredential) []string {
	prefix := ci.CanonicalRepo(c.URL)
	if strings.Count(prefix, "/") > 2 { // the prefix may be a repository
		return []string{prefix, prefix + ".git"}
	}
	return []string{prefix}
}

// networkProtocols are the transports of a restricted checkout.
var networkProtocols = []string{"https", "http", "ssh", "git"}

// isolatedEnv keeps only the variables that git needs to reach a server, and hides every
// configuration file. HOME must be set: without it, curl finds .netrc through /etc/passwd.
func isolatedEnv(host []string) []string {
	env := slices.DeleteFunc(host, func(variable string) bool {
		switch name, _, _ := strings.Cut(variable, "="); strings.ToUpper(name) {
		case "PATH", "TMPDIR", "HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "NO_PROXY",
			"SSL_CERT_FILE", "SSL_CERT_DIR", "GIT_SSL_CAINFO", "GIT_SSL_CAPATH", "GIT_PROXY_SSL_CAINFO", "SLIPWAY_HELPS":
			return false
		}
		return true
	})
	return append(env, "HOME=/nonexistent", "GIT_CONFIG_NOSYSTEM=1", "GIT_CONFIG_GLOBAL="+os.DevNull, "KRB5CCNAME=FILE:"+os.DevNull)
}

func isolatedConfig() []setting {
	config := []setting{
		{"protocol.allow", "never"},
		{"protocol.file.allow", "never"},
		// A repository's .lfsconfig may name a file:// URL, which this adapter would read.
		{"lfs.customtransfer.lfs-standalone-file.path", "false"},
	}
	for _, p := range networkProtocols {
		config = append(config, setting{"protocol." + p + ".allow", "always"})
	}
	return config
}
