package caches

// EmptyVersion is the ID of the version without files, which every host has.
const EmptyVersion = "empty"
