package ci

import (
	"testing"
	"time"
)

func TestApproversCheck(t *testing.T) {
	t.Parallel()
	now := time.Now()
	ann := &User{Name: "ann", Groups: []string{"okta:Payments"}, SignedInAt: now, Accounts: []ForgeAccount{{Login: "Ann-Dev"}}}
	stale := &User{Name: "ann", Groups: ann.Groups, SignedInAt: now.Add(-GroupsLifetime - time.Hour)}
	for name, c := range map[string]struct {
		allow   *Approvers
		user    *User
		creator string
		want    bool
	}{
		"open to tokens":      {nil, nil, "", true},
		"guarded, token":      {&Approvers{}, nil, "", false},
		"any user":            {&Approvers{}, ann, "", true},
		"team":                {&Approvers{Teams: []string{"payments"}}, ann, "", true},
		"team of a provider":  {&Approvers{Teams: []string{"okta:payments"}}, ann, "", true},
		"another provider":    {&Approvers{Teams: []string{"github:payments"}}, ann, "", false},
		"expired groups":      {&Approvers{Teams: []string{"payments"}}, stale, "", false},
		"named user":          {&Approvers{Teams: []string{"ops"}, Users: []string{"ann"}}, ann, "", true},
		"author":              {&Approvers{NotAuthor: true}, ann, "ann", false},
		"author on the forge": {&Approvers{NotAuthor: true}, ann, "github/ann-dev", false},
		"another author":      {&Approvers{NotAuthor: true}, ann, "github/bob", true},
	} {
		if err := c.allow.Check(&Run{CreatedBy: Actor{Name: c.creator}}, c.user, now); (err == nil) != c.want {
			t.Errorf("%s: %v", name, err)
		}
	}
}
