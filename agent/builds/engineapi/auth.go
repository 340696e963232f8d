package engineapi

import (
	"encoding/base64"
	"encoding/json"
)

// Auth returns the value of AuthHeader for a login.
func Auth(username, password string) string {
	text, _ := json.Marshal(map[string]string{"username": username, "password": password}) // strings always encode
	return base64.URLEncoding.EncodeToString(text)
}
