package oidc

import (
	"cmp"
	"slices"
	"strings"
	"unicode"

	"github.com/logd-io/logd/config"
)

// maxNameBytes has space for the longest service account of Kubernetes, of 339 bytes.
const maxNameBytes = 360

// claims are all claims of a token, as JSON decodes them.
type claims map[string]any

// principal returns <label>:<name>, or <label>:<team>:<name> for an issuer with teams (J4).
func (c claims) principal(issuer config.JWT) (string, error) {
	claim := cmp.Or(issuer.Claim, "sub")
	name, _ := c[claim].(string)
	// Amazon Cognito writes the boolean as a string.
	isVerified := c["email_verified"] == true || c["email_verified"] == "true"
	switch {
	case name == "":
		return "", refusal("the token has no text in the claim %s, which names the client: request a scope that includes it", claim)
	case len(name) > maxNameBytes:
		return "", refusal("the token's claim %s has %d bytes, which exceeds the limit of %d: set another claim in the jwt block", claim, len(name), maxNameBytes)
	case strings.ContainsFunc(name, isMisleading) || strings.TrimSpace(name) != name:
		return "", refusal("the token's claim %s is %+q, but a name has no *, no invisible character, and no space at an end", claim, name)
	case claim == "email" && !isVerified:
		return "", refusal("the token's claim email_verified is not true: verify the address at the issuer, or set another claim in the jwt block")
	}
	if len(issuer.Teams) > 0 {
		team, err := c.team(issuer.Teams)
		return issuer.Name + ":" + team + ":" + name, err
	}
	// People can often choose such a claim. "billing:ann" would match the rules of a team, if other proxies have teams.
	if claim != "sub" && strings.Contains(name, ":") {
		return "", refusal("the token's claim %s is %q, but only the claim sub may have a colon", claim, name)
	}
	return issuer.Name + ":" + name, nil
}

// isMisleading returns whether r could make a name pass for a pattern or for another name. JSON decodes every invalid
// byte to the same replacement character.
func isMisleading(r rune) bool {
	return r == '*' || r == unicode.ReplacementChar || !unicode.IsPrint(r)
}

// team returns the first of teams that the claim groups has.
func (c claims) team(teams []string) (string, error) {
	groups, isList := c["groups"].([]any)
	if !isList {
		groups = []any{c["groups"]} // some issuers write a single group as a string
	}
	for _, team := range teams {
		if slices.Contains(groups, any(team)) {
			return team, nil
		}
	}
	return "", refusal("the token's claim groups has none of the teams of the jwt block: join one, and request a scope that includes the claim")
}
