package supervisor

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

const loginsFile = "logins.json"

// saveLogins keeps the logins that a step has received. Those of a credential with an IAM role are
// temporary, so a restarted agent would fetch others, and could not mask the step's.
func (d secretsDir) saveLogins(logins []ci.RegistryLogin) error {
	if len(logins) == 0 {
		return nil
	}
	data, _ := json.Marshal(logins) // strings always encode
	return writePrivate(string(d), map[string][]byte{loginsFile: data})
}

// withSavedLogins returns a copy of creds that also has the logins with which the step started.
func (d secretsDir) withSavedLogins(creds *ci.Credentials) (*ci.Credentials, error) {
	data, err := os.ReadFile(filepath.Join(string(d), loginsFile))
	if errors.Is(err, fs.ErrNotExist) {
		return creds, nil
	}
	var saved []ci.RegistryLogin
	if err == nil {
		err = json.Unmarshal(data, &saved)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the step's registry logins: %w", err)
	}
	all := *creds
	all.Registries = slices.Concat(creds.Registries, saved)
	return &all, nil
}
