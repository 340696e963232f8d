package spec

import (
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// maxCredentials limits each of a step's secrets, id_tokens and registry_auth.
	maxCredentials  = 100
	maxAudience     = 512
	defaultTokenTTL = time.Hour
)

var (
	secretKeys  = keySet{what: "a secret", known: words(`name file optional`)}
	idTokenKeys = keySet{what: "an ID token", known: words(`env audience ttl file subject`)}
)

// credentials reads secrets, id_tokens and registry_auth over what s has
// inherited. An empty list or mapping drops the inherited entries.
func (p *parser) credentials(m *mapping, s *ci.Step) {
	if v := m.at("secrets"); v != nil {
		s.Secrets = merged(p, v, "secrets", s.Secrets, p.secrets(v), func(r ci.SecretRef) string { return r.Env })
	}
	if v := m.at("id_tokens"); v != nil {
		s.IDTokens = merged(p, v, "id_tokens", s.IDTokens, p.idTokens(v), func(t ci.IDToken) string { return t.Env })
	}
	if v := m.at("registry_auth"); v != nil {
		s.RegistryAuth = merged(p, v, "registry_auth", s.RegistryAuth, p.texts(v, "registry_auth", p.secretName), func(name string) string { return name })
	}
}

// merged lays own over inherited, by key.
func merged[T any](p *parser, n *yaml.Node, what string, inherited, own []T, key func(T) string) []T {
	if len(own) == 0 {
		return nil
	}
	seen := map[string]bool{}
	for _, entry := range own {
		if seen[key(entry)] {
			p.errorf(n, codeDuplicate, "", "%s has %s twice", what, short(key(entry)))
		}
		seen[key(entry)] = true
	}
	all := append(slices.DeleteFunc(slices.Clone(inherited), func(entry T) bool { return seen[key(entry)] }), own...)
	if len(all) > maxCredentials {
		p.errorf(n, codeLimit, "", "%s has more than %d entries", what, maxCredentials)
		return nil
	}
	return all
}

// secrets reads one name, a list of names, or a mapping from variables to names.
func (p *parser) secrets(n *yaml.Node) (refs []ci.SecretRef) {
	switch n.Kind {
	case yaml.MappingNode:
		m := p.pairs(n, "secrets")
		if m == nil {
			return nil
		}
		// Without optional, the keys name and file are variables.
		if m.has("optional") && m.at("optional").ShortTag() == "!!bool" {
			return p.namedSecret(m)
		}
		for _, env := range m.list {
			if ref, ok := p.secret(m.keys[env], env, m.vals[env]); ok {
				refs = append(refs, ref)
			}
		}
	case yaml.SequenceNode:
		for _, item := range n.Content {
			if item = deref(item); item.Kind == yaml.SequenceNode {
				p.errorf(item, codeType, "", "a secret must be a name or a mapping, not %s", kindName(item))
				continue
			}
			refs = append(refs, p.secrets(item)...)
		}
	default:
		if name, ok := p.secretName(n, "secrets"); ok && p.credentialVariable(n, variableFor(name)) {
			refs = append(refs, ci.SecretRef{Name: name, Env: variableFor(name)})
		}
	}
	return refs
}

// namedSecret reads { name, optional, file }, whose variable derives from the name.
func (p *parser) namedSecret(m *mapping) []ci.SecretRef {
	if !m.has("name") {
		p.errorf(m.node, codeMissing, "as in { name: TOKEN, optional: true }", "the secret has no name")
		return nil
	}
	name, ok := p.secretName(m.at("name"), "the name of a secret")
	if !ok {
		return nil
	}
	ref, ok := p.secret(m.at("name"), variableFor(name), m.node)
	if !ok {
		return nil
	}
	return []ci.SecretRef{ref}
}

// variableFor returns the name itself if it is a valid variable, else DB_URL for db-url.
func variableFor(name string) string {
	if envName.MatchString(name) {
		return name
	}
	return strings.ToUpper(strings.NewReplacer("-", "_", ".", "_", "/", "_").Replace(name))
}

// secret reads the value of VARIABLE: nothing, a name, or { name, file, optional }.
func (p *parser) secret(key *yaml.Node, env string, n *yaml.Node) (ci.SecretRef, bool) {
	ref, ok := ci.SecretRef{Name: env, Env: env}, p.credentialVariable(key, env)
	if n.Kind == yaml.MappingNode {
		m := p.mapping(n, secretKeys)
		if v := m.at("file"); v != nil {
			ref.File, _ = p.boolean(v, "file")
		}
		if v := m.at("optional"); v != nil {
			ref.Optional, _ = p.boolean(v, "optional")
		}
		n = m.at("name")
	}
	if ok && n != nil && !isNull(n) {
		ref.Name, ok = p.secretName(n, "the name of a secret")
	}
	return ref, ok
}

func (p *parser) secretName(n *yaml.Node, what string) (string, bool) {
	name, ok := p.text(n, what)
	switch {
	case !ok:
	case ci.CheckSecretName(name) != nil:
		p.errorf(n, codeValue, "write the name that `slipway secret set` was given, not the value", "%s: %s", what, ci.CheckSecretName(name))
	default:
		return name, true
	}
	return "", false
}

func (p *parser) credentialVariable(n *yaml.Node, env string) bool {
	switch {
	case !envName.MatchString(env):
		p.errorf(n, codeValue, "letters, digits and _, not starting with a digit", "a variable cannot be called %s", short(env))
	case strings.HasPrefix(env, "SLIPWAY_") || env == "LOG_PATH":
		p.errorf(n, codeValue, "choose another name", "the variable %s is reserved", short(env))
	default:
		return true
	}
	return false
}

// idTokens reads a list of tokens, or a mapping from variables to an audience or a token.
func (p *parser) idTokens(n *yaml.Node) (tokens []ci.IDToken) {
	if n.Kind != yaml.MappingNode {
		items, _ := p.items(n, "id_tokens")
		for _, item := range items {
			tokens = append(tokens, p.idToken(item, nil))
		}
		return tokens
	}
	m := p.pairs(n, "id_tokens")
	if m == nil {
		return nil
	}
	if m.has("env") && m.has("audience") { // one token without the list around it
		return []ci.IDToken{p.idToken(n, nil)}
	}
	for _, env := range m.list {
		tokens = append(tokens, p.idToken(m.vals[env], m.keys[env]))
	}
	return tokens
}

// idToken reads one token. env is its key in a mapping, or nil.
func (p *parser) idToken(n, env *yaml.Node) ci.IDToken {
	t, audience := ci.IDToken{TTL: defaultTokenTTL, RepoSubject: true}, n
	if env == nil || n.Kind != yaml.ScalarNode {
		m := p.mapping(n, idTokenKeys)
		if m == nil {
			return t
		}
		if v := m.at("env"); v != nil && env != nil {
			p.errorf(v, codeDuplicate, "remove env", "the key already names the variable")
		} else if v != nil {
			env = v
		}
		if v := m.at("file"); v != nil {
			t.File, _ = p.boolean(v, "file")
		}
		if v := m.at("ttl"); v != nil {
			var ok bool
			if t.TTL, ok = p.duration(v, "ttl"); ok && (t.TTL < time.Minute || t.TTL > ci.MaxIDTokenTTL) {
				p.errorf(v, codeValue, "", "ttl must be between 1m and %.0fh", ci.MaxIDTokenTTL.Hours())
			}
		}
		if v := m.at("subject"); v != nil {
			subject, _ := p.oneOf(v, "subject", "repository", "workflow")
			t.RepoSubject = subject == "repository"
		}
		audience = m.at("audience")
	}
	if env == nil || audience == nil || isNull(audience) {
		p.errorf(n, codeMissing, "as in { env: AWS_TOKEN, audience: sts.amazonaws.com }", "an ID token needs env and audience")
		return t
	}
	if name, ok := p.text(env, "env"); ok && p.credentialVariable(env, name) {
		t.Env = name
	}
	t.Audience, _ = p.brief(audience, "audience", maxAudience)
	return t
}

// distinctVariables refuses a variable that both env and a credential set.
func (p *parser) distinctVariables(m *mapping, s *ci.Step) {
	var names []string
	for _, r := range s.Secrets {
		names = append(names, r.Env)
	}
	for _, t := range s.IDTokens {
		names = append(names, t.Env)
	}
	for i, name := range names {
		_, inStep := s.Env[name]
		_, inWorkflow := p.w.Env[name]
		if name != "" && (inStep || inWorkflow || slices.Contains(names[:i], name)) {
			p.errorf(m.node, codeDuplicate, "keep one of them", "step %s gets %s from more than one of env, secrets and id_tokens", s.ID, short(name))
		}
	}
}
