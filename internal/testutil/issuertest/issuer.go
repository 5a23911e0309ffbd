// Package issuertest is an OpenID Connect issuer for tests. It serves a discovery document and keys, and signs whatever
// claims a test asks for.
package issuertest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/stretchr/testify/require"
)

// Audience is in each token, unless its claims have another.
const Audience = "logd-test"

// Claims are claims of a token. A nil value removes a claim that the token would have by default.
type Claims map[string]any

// Issuer is safe for concurrent use.
type Issuer struct {
	URL string
	t   testing.TB

	mu      sync.Mutex
	keys    []jose.JSONWebKey // private; the last one signs. Guarded by mu
	isDown  bool              // guarded by mu
	fetches int               // guarded by mu
}

// New returns an issuer with one key, and without a server.
func New(t testing.TB, url string) *Issuer {
	i := &Issuer{URL: url, t: t}
	i.AddKey()
	return i
}

// Start returns an issuer that serves on loopback until the test ends.
func Start(t testing.TB) *Issuer {
	i := New(t, "")
	server := httptest.NewServer(i)
	t.Cleanup(server.Close)
	i.URL = server.URL
	return i
}

// AddKey publishes a new key, which signs from now on.
func (i *Issuer) AddKey() {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(i.t, err)
	i.mu.Lock()
	defer i.mu.Unlock()
	i.keys = append(i.keys, jose.JSONWebKey{Key: private, KeyID: rand.Text(), Algorithm: string(jose.ES256), Use: "sig"})
}

// WithdrawOldKeys publishes only the newest key.
func (i *Issuer) WithdrawOldKeys() {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.keys = i.keys[len(i.keys)-1:]
}

// SetDown begins or ends an outage, in which each request gets the status 503.
func (i *Issuer) SetDown(isDown bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.isDown = isDown
}

// Fetches returns how often the keys were served.
func (i *Issuer) Fetches() int {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.fetches
}

// KeySet returns the public keys as a JSON Web Key Set.
func (i *Issuer) KeySet() string {
	i.mu.Lock()
	defer i.mu.Unlock()
	var set jose.JSONWebKeySet
	for _, k := range i.keys {
		set.Keys = append(set.Keys, k.Public())
	}
	text, _ := json.Marshal(set) // it fails only for an unknown kind of key
	return string(text)
}

// ServeHTTP serves the discovery document and the keys.
func (i *Issuer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	i.mu.Lock()
	isDown := i.isDown
	if !isDown && r.URL.Path == "/keys" {
		i.fetches++
	}
	i.mu.Unlock()
	switch {
	case isDown:
		w.WriteHeader(http.StatusServiceUnavailable)
	case r.URL.Path == "/keys":
		_, _ = w.Write([]byte(i.KeySet())) // the client reports a failure
	case r.URL.Path == "/.well-known/openid-configuration":
		_ = json.NewEncoder(w).Encode(map[string]string{"issuer": i.URL, "jwks_uri": i.URL + "/keys"})
	default:
		http.NotFound(w, r)
	}
}

// Complete returns the claims of a token for ann that lasts an hour, with the changes.
func (i *Issuer) Complete(changes Claims) map[string]any {
	all := Claims{"iss": i.URL, "aud": Audience, "sub": "ann", "exp": time.Now().Add(time.Hour).Unix()}
	maps.Copy(all, changes)
	maps.DeleteFunc(all, func(_ string, value any) bool { return value == nil })
	return all
}

// Token returns a signed token with the claims of Complete.
func (i *Issuer) Token(changes Claims) string {
	i.mu.Lock()
	key := i.keys[len(i.keys)-1]
	i.mu.Unlock()
	return Sign(i.t, jose.SigningKey{Algorithm: jose.ES256, Key: key}, nil, i.Complete(changes))
}

// Sign returns a token that any key has signed. options may be nil.
func Sign(t testing.TB, key jose.SigningKey, options *jose.SignerOptions, claims map[string]any) string {
	signer, err := jose.NewSigner(key, options)
	require.NoError(t, err)
	token, err := jwt.Signed(signer).Claims(claims).Serialize()
	require.NoError(t, err)
	return token
}
