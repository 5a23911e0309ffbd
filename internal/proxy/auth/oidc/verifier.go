// Package oidc verifies the JSON Web Tokens of OpenID Connect issuers, and gives each a principal. It keeps the issuers'
// public keys up to date. DESIGN.md has the invariants.
package oidc

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/hashicorp/go-hclog"
	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/proxy/auth/tokens"
	"github.com/logd-io/logd/internal/wire/authtoken"
	"github.com/logd-io/logd/pkg/apierr"
)

const (
	// maxCached is how many verified tokens need no second check of their signature.
	maxCached = 10_000
	// maxSkew is how far an issuer's clock may be ahead, so that its new tokens seem to begin in the future.
	maxSkew = time.Minute
)

// algorithms are asymmetric. With a shared secret, whoever can verify a token can also make one (J1).
var algorithms = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA, algEd25519,
}

// Config is what a Verifier needs.
type Config struct {
	Issuers []config.JWT
	// Dir keeps the fetched keys, for a start during an issuer's outage. Empty: they are only in memory.
	Dir        string
	Logger     hclog.Logger
	Registerer prometheus.Registerer
}

// Verifier checks the tokens of several issuers. It is safe for concurrent use.
type Verifier struct {
	issuers  []*issuer
	verified *lru.Cache[[sha256.Size]byte, *tokens.Grant]
}

// Open reads the files of the issuers, and the keys that an earlier run has stored. It fetches nothing.
func Open(cfg Config) (*Verifier, error) {
	v := new(Verifier)
	v.verified, _ = lru.New[[sha256.Size]byte, *tokens.Grant](maxCached) // it fails only for a size below 1
	m, err := newMetrics(cfg.Registerer)
	if err != nil {
		return nil, err
	}
	for _, block := range cfg.Issuers {
		if findings := CheckFiles(block); len(findings) > 0 {
			return nil, findings.Err()
		}
		v.issuers = append(v.issuers, newIssuer(block, cfg.Dir, cfg.Logger.With("issuer", block.Name), m))
	}
	return v, nil
}

// Run keeps the keys up to date until ctx ends.
func (v *Verifier) Run(ctx context.Context) error {
	var all sync.WaitGroup
	for _, i := range v.issuers {
		all.Go(func() { i.run(ctx) })
	}
	all.Wait()
	return nil
}

// AwaitFirstFetch waits until Run has tried each issuer once, or for at most a second.
func (v *Verifier) AwaitFirstFetch() {
	for _, i := range v.issuers {
		i.expectFirstFetch()
	}
	for _, i := range v.issuers {
		i.awaitFetch()
	}
}

// Refresh makes Run fetch all keys soon.
func (v *Verifier) Refresh() {
	for _, i := range v.issuers {
		i.requestFetch()
	}
}

// HasKeys returns whether the keys of at least one issuer are known.
func (v *Verifier) HasKeys() bool {
	return slices.ContainsFunc(v.issuers, func(i *issuer) bool { return len(i.currentKeys()) > 0 })
}

// IsJWT returns whether token has the three parts of a signed JWT, or the five of an encrypted one.
func IsJWT(token string) bool {
	dots := strings.Count(token, ".")
	return dots == 2 || dots == 4
}

// Verify returns the grant of a token. The error is an apierr.Unauthenticated, or authtoken.NoKey if the token may be valid.
// For a key that it does not know, Verify may wait up to a second for the issuer.
func (v *Verifier) Verify(token string) (*tokens.Grant, error) {
	if err := authtoken.CheckSize(len(token)); err != nil {
		return nil, err
	}
	sum := sha256.Sum256([]byte(token))
	if grant, ok := v.verified.Get(sum); ok && grant.Valid.Err() == nil && time.Now().Before(grant.Expires) {
		return grant, nil
	}
	grant, err := v.verify(token)
	if err == nil {
		v.verified.Add(sum, grant)
	}
	return grant, err
}

func (v *Verifier) verify(token string) (*tokens.Grant, error) {
	parsed, err := parse(token)
	if err != nil {
		return nil, err
	}
	var registered jwt.Claims
	var all claims
	if err := parsed.UnsafeClaimsWithoutVerification(&registered, &all); err != nil {
		return nil, refusal("the token is wrong: its claims are malformed; iss, sub, aud and jti must be text, and exp, nbf and iat numbers")
	}
	// These refusals need no key. So they are final also during an outage, and other services' tokens cause no fetch.
	from, err := v.issuerOf(registered.Issuer, all)
	if err != nil {
		return nil, err
	}
	if registered.Expiry == nil && all.isFromNomad() {
		return nil, refusal("the token has no claim exp: set ttl in the job's identity block")
	}
	if err := checkTimes(registered, time.Now()); err != nil {
		return nil, err
	}
	signer, err := from.signerOf(parsed)
	if err != nil {
		return nil, err
	}
	principal, err := all.principal(from.JWT)
	if err != nil {
		return nil, err
	}
	return &tokens.Grant{Principal: principal, Valid: signer.published, Expires: registered.Expiry.Time()}, nil
}

// parse decodes a token, and verifies nothing. The library's errors may quote the token, so none is passed on (J2).
func parse(token string) (*jwt.JSONWebToken, error) {
	parsed, err := jwt.ParseSigned(token, algorithms)
	unexpected, isUnexpected := errors.AsType[*jose.ErrUnexpectedSignatureAlgorithm](err)
	switch {
	case err == nil:
		return parsed, nil
	case strings.Count(token, ".") == 4:
		return nil, refusal("the token is encrypted, and not a signed JWT: request one with the audience of a jwt block, and turn its encryption off")
	case !isUnexpected:
		return nil, refusal("the token is wrong: it is not a signed JWT. If the issuer's access tokens are opaque, send an ID token")
	case unexpected.Got == "none":
		return nil, refusal("the token is unsigned: make the issuer sign it with one of %s", algorithms)
	case strings.HasPrefix(string(unexpected.Got), "HS"):
		return nil, refusal("the token is signed with a shared secret (%.20q): make the issuer sign it with one of %s", unexpected.Got, algorithms)
	}
	return nil, refusal("the token is signed with the algorithm %.20q: make the issuer sign it with one of %s", unexpected.Got, algorithms)
}

// issuerOf returns the first issuer that has the URL and one of the token's audiences.
func (v *Verifier) issuerOf(url string, c claims) (*issuer, error) {
	if url == "" {
		return nil, refusal("%s: make the issuer include it. On Nomad, set oidc_issuer in the servers' server block, and run the job again", c.lack("iss"))
	}
	var blocks []*issuer
	for _, i := range v.issuers {
		// Google documents both forms for its tokens.
		if i.Issuer != url && (i.Issuer != "https://accounts.google.com" || url != "accounts.google.com") {
			continue
		}
		if slices.Contains(c.texts(i.audienceClaim()), i.Audience) {
			return i, nil
		}
		blocks = append(blocks, i)
	}
	if len(blocks) == 0 {
		return nil, refusal("the token is from the issuer %.200q, which no jwt block of this proxy has: write exactly that in a block's issuer", url)
	}
	return nil, wrongAudience(blocks, c)
}

// wrongAudience returns the refusal of a token that has the issuer of the blocks, but the audience of none.
func wrongAudience(blocks []*issuer, c claims) error {
	var has, accepted []string
	for _, i := range blocks {
		claim := i.audienceClaim()
		var suffix string
		if claim != "aud" {
			suffix = " in the claim " + claim
		}
		accepted = append(accepted, strconv.Quote(i.Audience)+suffix)
		if values := c.texts(claim); len(values) > 0 {
			has = append(has, listOf(values, maxListedValues)+suffix)
		}
	}
	wanted := strings.Join(accepted, " or ")
	if len(has) == 0 {
		return refusal("%s: request one for %s, or set audience_claim in the jwt block", c.lack(blocks[0].audienceClaim()), wanted)
	}
	slices.Sort(has)
	return refusal("the token is for the audience %s: request one for %s", strings.Join(slices.Compact(has), " and "), wanted)
}

func checkTimes(c jwt.Claims, now time.Time) error {
	switch {
	case c.Expiry == nil:
		return refusal("the token has no claim exp: make the issuer limit its lifetime")
	case !now.Before(c.Expiry.Time()):
		return tokens.ExpiredAt(c.Expiry.Time())
	case c.NotBefore != nil && c.NotBefore.Time().After(now.Add(maxSkew)):
		return refusal("the token is valid only from %s: check the clocks of the proxy and the issuer", c.NotBefore.Time().UTC().Format(time.RFC3339))
	}
	return nil
}

func refusal(format string, args ...any) error {
	return apierr.Unauthenticated{Why: fmt.Sprintf(format, args...)}
}
