package spec

import (
	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	processUser = "a step without an image runs as its agent's user, and cannot have user"
	accountName = `(1?[0-9]{1,9}|[A-Za-z_][A-Za-z0-9_.-]{0,63})`
)

var stepUserName = lazyregexp.New(`^(` + accountName + `(:` + accountName + `)?)?$`)

// stepUser reads user. The empty string is the image's own.
func (p *parser) stepUser(n *yaml.Node) string {
	user, ok := p.scalar(n, "user")
	if ok && !stepUserName.MatchString(user) {
		p.errorf(n, codeValue, `write a name or a number, as in node, "1000" or "1000:1000"`, "%s is not a user", short(user))
	}
	return user
}

// CheckUser validates the user of a container. The empty string is the image's own.
func CheckUser(user string) error {
	if !stepUserName.MatchString(user) {
		return ci.FieldErrorf(ci.Invalid, "user", "%s is not a user; write a name or a number, as in runner, 1001 or 1001:1001", short(user))
	}
	return nil
}
