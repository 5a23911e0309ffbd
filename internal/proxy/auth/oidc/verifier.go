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
	"github.com/logd-io/logd/pkg/apierr"
)

const (
	// maxTokenBytes leaves 4 KiB of a call's headers to the others.
	maxTokenBytes = 12 << 10
	// maxCached is how many verified tokens need no second check of their signature.
	maxCached = 10_000
	// maxSkew is how far an issuer's clock may be ahead, so that its new tokens seem to begin in the future.
	maxSkew = time.Minute
)

// algorithms are asymmetric. With a shared secret, whoever can verify a token can also make one (J1).
var algorithms = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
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

// Verify returns the grant of a token. The error is an apierr.Unauthenticated, or tokenerr.NoKey if the token may be valid.
// For a key that it does not know, Verify may wait up to a second for the issuer.
func (v *Verifier) Verify(token string) (*tokens.Grant, error) {
	if len(token) > maxTokenBytes {
		return nil, refusal("the token has %d bytes, which exceeds the limit of %d: make the issuer include fewer claims or groups", len(token), maxTokenBytes)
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
	// The library's errors may quote the token, so none is passed on (J2).
	parsed, err := jwt.ParseSigned(token, algorithms)
	if _, ok := errors.AsType[*jose.ErrUnexpectedSignatureAlgorithm](err); ok {
		return nil, refusal("the token is unsigned, or signed with a shared secret: make the issuer sign it with RSA, ECDSA or Ed25519")
	}
	if err != nil {
		return nil, refusal("the token is wrong: it is not a signed JWT")
	}
	var registered jwt.Claims
	var all claims
	if err := parsed.UnsafeClaimsWithoutVerification(&registered, &all); err != nil {
		return nil, refusal("the token is wrong: its claims are malformed")
	}
	// These refusals need no key. So they are final also during an outage, and other services' tokens cause no fetch.
	from, err := v.issuerOf(registered)
	if err != nil {
		return nil, err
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

// issuerOf returns the first issuer that has the token's issuer and one of its audiences.
func (v *Verifier) issuerOf(c jwt.Claims) (*issuer, error) {
	var accepted []string
	for _, i := range v.issuers {
		if i.Issuer != c.Issuer {
			continue
		}
		if c.Audience.Contains(i.Audience) {
			return i, nil
		}
		accepted = append(accepted, strconv.Quote(i.Audience))
	}
	if len(accepted) == 0 {
		return nil, refusal("the token is from the issuer %.200q, which no jwt block of this proxy has", c.Issuer)
	}
	return nil, refusal("the token is for the audience %.200q: request one for %s", strings.Join(c.Audience, ", "), strings.Join(accepted, " or "))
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
