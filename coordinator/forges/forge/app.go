package forge

// App is a GitHub App that was just registered from a manifest. Key and WebhookSecret are secrets.
type App struct {
	ID int64
	// WebURL is the App's public page.
	WebURL string
	Key    string // PEM
	// WebhookSecret is empty for an App without a webhook.
	WebhookSecret string
}
