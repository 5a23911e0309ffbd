package config

// This file keeps released names that have successors: see docs/promises.md.

// ShowsTail returns whether the admin page shows records.
//
// Deprecated: Use [Proxy.IsTailShown].
func (c *Proxy) ShowsTail() bool { return c.IsTailShown() }

// UsesGossip returns whether the proxy joins gossip.
//
// Deprecated: Use [Proxy.HasGossip].
func (c *Proxy) UsesGossip() bool { return c.HasGossip() }
