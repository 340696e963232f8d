// Package hosted holds what the GitHub and Gitea implementations share: the HTTP
// transport, paging, webhook signatures and the limits on text.
package hosted
