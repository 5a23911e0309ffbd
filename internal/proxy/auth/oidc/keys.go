package oidc

import (
	"context"
	"crypto"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/logd-io/logd/internal/proxy/auth/tokens"
)

// maxKeys bounds the work for a token that names no key.
const maxKeys = 100

// key is a public key of an issuer.
type key struct {
	jose.JSONWebKey
	// published is cancelled with tokens.ErrRevoked once the issuer has withdrawn the key.
	published context.Context //nolint:containedctx // an event, not a request
	withdraw  context.CancelCauseFunc
}

// hasSigned returns whether k verifies the token's signature. Keys and URLs in the token's header have no effect (J2).
func (k *key) hasSigned(token *jwt.JSONWebToken) bool {
	if k.Algorithm != "" && k.Algorithm != token.Headers[0].Algorithm {
		return false
	}
	return token.Claims(k.Key) == nil
}

func (k *key) equals(other jose.JSONWebKey) bool {
	public, ok := k.Key.(interface{ Equal(x crypto.PublicKey) bool })
	return ok && public.Equal(other.Key) && k.KeyID == other.KeyID && k.Algorithm == other.Algorithm
}

// parseKeys returns the public signing keys of a JSON Web Key Set. There is at least one. It skips other keys, as RFC 7517
// asks, so that an issuer's new kind of key locks nobody out.
func parseKeys(text []byte) ([]jose.JSONWebKey, error) {
	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if err := json.Unmarshal(text, &set); err != nil {
		return nil, fmt.Errorf(`it is not a JSON Web Key Set like {"keys":[...]}: %w`, err)
	}
	var usable []jose.JSONWebKey
	for _, raw := range set.Keys {
		var k jose.JSONWebKey
		// Whoever has seen a published private key can sign with it.
		isPublic := k.UnmarshalJSON(raw) == nil && k.Valid() && k.IsPublic()
		if isPublic && (k.Use == "" || k.Use == "sig") {
			usable = append(usable, jose.JSONWebKey{Key: k.Key, KeyID: k.KeyID, Algorithm: k.Algorithm})
		}
	}
	if len(usable) == 0 {
		return nil, errors.New(`its list "keys" has no public key for signatures with RSA, ECDSA or Ed25519`)
	}
	return usable[:min(len(usable), maxKeys)], nil
}

// replaceKeys returns the keys for next, and withdraws the old ones that next lacks.
func replaceKeys(old []*key, next []jose.JSONWebKey) (keys []*key, hasChanged bool) {
	for _, public := range next {
		// Open calls watch the old key. If a copy replaced it, a later withdrawal would miss them.
		if i := slices.IndexFunc(old, func(k *key) bool { return k.equals(public) }); i >= 0 {
			keys = append(keys, old[i])
			continue
		}
		added := &key{JSONWebKey: public}
		added.published, added.withdraw = context.WithCancelCause(context.Background())
		keys = append(keys, added)
		hasChanged = true
	}
	for _, k := range old {
		if !slices.Contains(keys, k) {
			k.withdraw(tokens.ErrRevoked)
			hasChanged = true
		}
	}
	return keys, hasChanged
}
