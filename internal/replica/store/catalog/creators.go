package catalog

// CreatorName returns what NameCreator has noted for a creator, or "". A long name is cut short.
func (c *Catalog) CreatorName(creator uint64) string { return c.creators.get(creator) }
