package logpath

// Backups returns the prefix of the keys of all backups of volumes.
func Backups(root string) string { return rootKey(root, "backups/") }
