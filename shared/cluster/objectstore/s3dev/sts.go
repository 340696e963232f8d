package s3dev

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"encoding/xml"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/gofiber/fiber/v3"
	"github.com/versity/versitygw/auth"
	"github.com/versity/versitygw/s3api/utils"
)

const (
	maxSTSRequest  = 16 << 10
	maxPolicy      = 2048 // as on AWS
	maxSession     = 12 * time.Hour
	maxClockSkew   = 15 * time.Minute
	sessionKeyMark = "ASIA"
)

// sessions implements STS AssumeRole for the root key. There are no roles: a
// session may do what its policy allows. Nothing is stored. The token holds the
// session, and the secret key is a MAC of it, so an altered token has no known key.
type sessions struct {
	auth.IAMService
	cfg Config
}

type session struct {
	Expires    time.Time
	Statements []map[string]any
}

func mac(key []byte, text string) []byte {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(text))
	return h.Sum(nil)
}

func (s sessions) secret(access, token string) string {
	return hex.EncodeToString(mac([]byte(s.cfg.SecretKey), "session "+access+" "+token))
}

func parseSession(token string) (s session, ok bool) {
	data, err := base64.RawURLEncoding.DecodeString(token)
	return s, err == nil && json.Unmarshal(data, &s) == nil && time.Now().Before(s.Expires)
}

// DeriveSigningKey implements auth.SigningKeyProvider for all keys but the root key.
func (s sessions) DeriveSigningKey(access, token, date, region, service string) ([]byte, auth.Account, error) {
	if !strings.HasPrefix(access, sessionKeyMark) {
		return nil, auth.Account{}, auth.ErrNoSuchUser
	}
	if _, ok := parseSession(token); !ok {
		return nil, auth.Account{}, auth.ErrInvalidSessionToken
	}
	key := []byte("AWS4" + s.secret(access, token))
	for _, part := range []string{date, region, service, "aws4_request"} {
		key = mac(key, part)
	}
	return key, auth.Account{Access: access, Role: auth.RoleUser, IsSession: true, SessionToken: token}, nil
}

// sessionPolicy returns the policy of the request's session as a bucket policy, which the server then enforces.
func sessionPolicy(ctx context.Context) (policy []byte, isSession bool) {
	account, _ := ctx.Value(string(utils.ContextKeyAccount)).(auth.Account)
	if !account.IsSession {
		return nil, false
	}
	s, ok := parseSession(account.SessionToken)
	if !ok {
		s.Statements = []map[string]any{{"Effect": "Deny", "Action": "s3:*", "Resource": "arn:aws:s3:::*"}}
	}
	return s.bucketPolicy(account.Access), true
}

func (s session) bucketPolicy(access string) []byte {
	for _, statement := range s.Statements {
		if statement != nil {
			statement["Principal"] = access
		}
	}
	policy, _ := json.Marshal(map[string]any{"Version": "2012-10-17", "Statement": s.Statements}) // it was decoded from JSON
	return policy
}

func (s sessions) assumeRole(c fiber.Ctx) error {
	refuse := func(status int, code, message string) error {
		return c.Status(status).XML(struct {
			XMLName xml.Name `xml:"ErrorResponse"`
			Code    string   `xml:"Error>Code"`
			Message string   `xml:"Error>Message"`
		}{Code: code, Message: message})
	}
	var body []byte
	if stream := c.Request().BodyStream(); stream != nil {
		body, _ = io.ReadAll(io.LimitReader(stream, maxSTSRequest)) // a partial body fails the signature check
	}
	if !s.signedByRoot(c, body) {
		return refuse(http.StatusForbidden, "AccessDenied", "the request is not signed with the root key")
	}
	granted, err := parseAssumeRole(string(body))
	if err != nil {
		return refuse(http.StatusBadRequest, "ValidationError", err.Error())
	}
	data, err := json.Marshal(granted)
	if err != nil {
		return err
	}
	access, token := sessionKeyMark+rand.Text()[:16], base64.RawURLEncoding.EncodeToString(data)
	return c.XML(struct {
		XMLName    xml.Name  `xml:"AssumeRoleResponse"`
		Access     string    `xml:"AssumeRoleResult>Credentials>AccessKeyId"`
		Secret     string    `xml:"AssumeRoleResult>Credentials>SecretAccessKey"`
		Token      string    `xml:"AssumeRoleResult>Credentials>SessionToken"`
		Expiration time.Time `xml:"AssumeRoleResult>Credentials>Expiration"`
	}{Access: access, Secret: s.secret(access, token), Token: token, Expiration: granted.Expires})
}

func parseAssumeRole(body string) (session, error) {
	form, err := url.ParseQuery(body)
	if err != nil || form.Get("Action") != "AssumeRole" {
		return session{}, errors.New("the only supported action is AssumeRole")
	}
	seconds := int(time.Hour.Seconds())
	if form.Has("DurationSeconds") {
		if seconds, err = strconv.Atoi(form.Get("DurationSeconds")); err != nil || seconds < 1 || seconds > int(maxSession.Seconds()) {
			return session{}, errors.New("DurationSeconds must be from 1 to 43200")
		}
	}
	var policy struct{ Statement []map[string]any }
	if text := form.Get("Policy"); len(text) > maxPolicy || json.Unmarshal([]byte(text), &policy) != nil || len(policy.Statement) == 0 {
		return session{}, errors.New("a Policy with a list of statements is required, of at most 2048 characters")
	}
	s := session{Expires: time.Now().Add(time.Duration(seconds) * time.Second).UTC().Truncate(time.Second), Statements: policy.Statement}
	return s, json.Unmarshal(s.bucketPolicy("*"), new(auth.BucketPolicy))
}

// signedByRoot signs the request again and compares the result.
func (s sessions) signedByRoot(c fiber.Ctx, body []byte) bool {
	signedAt, err := time.Parse("20060102T150405Z", c.Get("X-Amz-Date"))
	if err != nil || time.Since(signedAt).Abs() > maxClockSkew {
		return false
	}
	given := c.Get("Authorization")
	_, names, _ := strings.Cut(given, "SignedHeaders=")
	names, _, _ = strings.Cut(names, ",")
	req := &http.Request{Method: http.MethodPost, URL: &url.URL{Path: "/"}, Host: c.Get("Host"), Header: http.Header{}}
	for name := range strings.SplitSeq(names, ";") {
		if name == "content-length" {
			req.ContentLength = int64(len(body))
		} else if name != "host" {
			req.Header.Set(name, c.Get(name))
		}
	}
	sum := sha256.Sum256(body)
	root := aws.Credentials{AccessKeyID: s.cfg.AccessKey, SecretAccessKey: s.cfg.SecretKey}
	if v4.NewSigner().SignHTTP(c.Context(), root, req, hex.EncodeToString(sum[:]), "sts", s.cfg.Region, signedAt) != nil {
		return false
	}
	_, want, _ := strings.Cut(req.Header.Get("Authorization"), "Signature=")
	_, got, _ := strings.Cut(given, "Signature=")
	return hmac.Equal([]byte(got), []byte(want))
}
