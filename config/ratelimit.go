package config

import (
	"strings"
	"unicode"
)

// maxRateLimits is how many rate_limit blocks a process may have. Each call is compared with them.
const maxRateLimits = 1000

// RateLimit is a principal's own rates at this process, in place of those in limits. Each rate comes from the block with the
// longest matching name that sets it. Principals that match the same block do not share its rates.
type RateLimit struct {
	// A principal, like "billing", or the beginning of several and a star, like "sso:billing:*".
	Principal string `hcl:"principal,label" reload:"yes"`
	// Replaces limits.produce_rate. 0: no limit.
	ProduceRate *Size `hcl:"produce_rate,optional" reload:"yes"`
	// Replaces limits.consume_rate. 0: no limit.
	ConsumeRate *Size `hcl:"consume_rate,optional" reload:"yes"`
	// Replaces limits.request_rate. 0: no limit.
	RequestRate *int `hcl:"request_rate,optional" reload:"yes"`
}

func (v *validator) rateLimits(blocks []RateLimit) {
	if len(blocks) > maxRateLimits {
		v.add("rate_limit", "%d blocks exceed the limit of %d: let one block cover several principals, like \"billing*\"", len(blocks), maxRateLimits)
	}
	isSeen := map[string]bool{}
	for _, b := range blocks {
		path := "rate_limit." + b.Principal
		switch {
		case b.Principal == "" || strings.ContainsFunc(b.Principal, unicode.IsSpace):
			v.add(path, `%.140q matches no principal: write a name without spaces, like "billing" or "billing*"`, b.Principal)
		case strings.Contains(strings.TrimSuffix(b.Principal, "*"), "*"):
			v.add(path, `%.140q has a star before its end: only the last character can be one, as in "billing*"`, b.Principal)
		case isSeen[b.Principal]:
			v.add(path, "two blocks have this name: join them")
		case b.ProduceRate == nil && b.ConsumeRate == nil && b.RequestRate == nil:
			v.add(path, "the block sets no rate: add produce_rate, consume_rate or request_rate; 0 means no limit")
		}
		isSeen[b.Principal] = true
		v.rates(path, orZero(b.ProduceRate), orZero(b.ConsumeRate), orZero(b.RequestRate))
	}
}

// rates checks the three rates of a block. A byte rate must allow one record of the maximum size per second, since a client
// that had to wait longer for a record would seem dead.
func (v *validator) rates(block string, produce, consume Size, requests int) {
	if produce != 0 {
		checkRange(v, block+".produce_rate", produce, MiB, 1024*GiB)
	}
	if consume != 0 {
		checkRange(v, block+".consume_rate", consume, MiB, 1024*GiB)
	}
	if requests != 0 {
		checkRange(v, block+".request_rate", requests, 10, 10_000_000)
	}
}

func orZero[T Size | int](setting *T) T {
	if setting == nil {
		return 0
	}
	return *setting
}
