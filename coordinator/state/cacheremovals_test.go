package state

func cacheRemovalOps() []Op {
	return []Op{&RemoveCaches{Tenant: "default", Key: "gomod-", Prefix: true, Trust: "member"}}
}
