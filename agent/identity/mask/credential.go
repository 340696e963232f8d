package mask

import (
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// keyKind is what the key of a value in a structured secret says about that value.
type keyKind int

const (
	unknownKey keyKind = iota
	publicKey          // such as type, host or project_id
	secretKey          // such as password or client-key-data
)

const (
	// minUnknown is the shortest value that is masked under a key of unknown meaning.
	minUnknown = 8
	// maxPhrase is the length from which even plain words under such a key may be a passphrase.
	maxPhrase = 20
	// minRandom is the shortest run of letters and digits that counts as a generated token.
	minRandom = 16
)

var (
	literals    = setOf("true false null")
	authSchemes = setOf("basic bearer token")
	// Settings such as auth: basic or use_token: false hold no credential.
	commonWords = setOf("true false null none basic bearer token oauth oauth2 enabled disabled required optional default auto password")

	secretWords = setOf("pass pw pwd psk pin key keys auth authorization credential credentials creds private sig signature salt cookie")
	// These also count at the end of a longer word, as in PGPASSWORD.
	secretEndings = strings.Fields("password passwd passphrase secret token apikey accesskey privatekey")
	// A key is public if it ends in one of these, with or without a plural s.
	publicWords = setOf(`type kind version name namespace user username login email host hostname server address addr endpoint domain port
		url uri path file dir region zone location project account tenant cluster context database db dbname schema bucket registry
		env environment stage profile mode sslmode method format output level scope audience issuer algorithm alg provider driver
		command arg helper store timeout expiry expiration at ttl length header description id`)

	keyWord   = regexp.MustCompile(`[A-Z]?[a-z]+|[A-Z]+`)
	plainText = regexp.MustCompile(`^(?:[A-Z]?[a-z]+|[A-Z]+|[0-9]{1,4})(?:[-_ ./:]+(?:[A-Z]?[a-z]+|[A-Z]+|v?[0-9]{1,4}))*$`)
)

func setOf(words string) map[string]bool {
	set := map[string]bool{}
	for word := range strings.FieldsSeq(words) {
		set[word] = true
	}
	return set
}

// kindOf classifies a key by its words. One of unknown meaning is secret below a secret key.
func kindOf(key string, parent keyKind) keyKind {
	words := keyWord.FindAllString(key, -1)
	for i, word := range slices.Backward(words) {
		word = strings.ToLower(word)
		singular := strings.TrimSuffix(word, "s")
		switch {
		case secretWords[word] || slices.ContainsFunc(secretEndings, func(s string) bool { return strings.HasSuffix(singular, s) }):
			return secretKey
		case i == len(words)-1 && (publicWords[word] || publicWords[singular]):
			// Vault's secret_id is a credential, and DB_PASSWORD_ENV may be one; token_uri is not.
			if slices.ContainsFunc(words[:i], isStrongWord) && !describesCredential[singular] {
				return secretKey
			}
			return publicKey
		}
	}
	if parent == secretKey {
		return secretKey
	}
	return unknownKey
}

var describesCredential = setOf("type name url uri endpoint path file dir expiry expiration at ttl length header format algorithm version")

func isStrongWord(word string) bool { return slices.Contains(secretEndings, strings.ToLower(word)) }

// isCredential decides whether a value inside a secret is masked on its own.
func isCredential(value string, kind keyKind) bool {
	switch {
	case commonWords[strings.ToLower(value)]:
		return false
	case kind == secretKey:
		return true
	case strings.Contains(value, "://"): // its password and tokens are found separately
		return false
	case kind == publicKey:
		return looksRandom(value) && !strings.ContainsAny(value, ".@/")
	default:
		return len(value) >= maxPhrase || len(value) >= minUnknown && !plainText.MatchString(value)
	}
}

// looksRandom reports whether a value has a long run that mixes digits with letters, or cases.
func looksRandom(value string) bool {
	for run := range strings.FieldsFuncSeq(value, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) }) {
		if len(run) < minRandom || !strings.ContainsFunc(run, unicode.IsLetter) {
			continue
		}
		if strings.ContainsFunc(run, unicode.IsDigit) || len(keyWord.FindAllString(run, -1)) > len(run)/4 {
			return true
		}
	}
	return false
}
