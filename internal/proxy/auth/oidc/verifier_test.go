package oidc

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"encoding/base64"
	"encoding/json"
	"errors"
	mathrand "math/rand/v2"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/issuertest"
	"github.com/logd-io/logd/internal/wire/authtoken"
	"github.com/logd-io/logd/pkg/apierr"
)

func TestMain(m *testing.M) { testutil.VerifyMain(m) }

type changes = issuertest.Claims

const issuerURL = "https://id.example.org"

func blockOf(i *issuertest.Issuer) config.JWT {
	return config.JWT{Name: "sso", Issuer: i.URL, Audience: issuertest.Audience}
}

// withKeys returns a Verifier whose blocks all have these keys. It fetches nothing further.
func withKeys(t testing.TB, keySet string, blocks ...config.JWT) *Verifier {
	t.Helper()
	file := filepath.Join(t.TempDir(), "keys.json")
	testutil.ReplaceFile(t, file, keySet)
	for i := range blocks {
		blocks[i].KeysFile = file
	}
	v, err := Open(Config{Issuers: blocks, Logger: hclog.NewNullLogger(), Registerer: prometheus.NewRegistry()})
	require.NoError(t, err)
	for _, i := range v.issuers {
		require.NoError(t, i.refresh(context.Background()))
	}
	return v
}

func requirePrincipal(t testing.TB, v *Verifier, token, want string) {
	t.Helper()
	grant, err := v.Verify(token)
	require.NoError(t, err)
	require.Equal(t, want, grant.Principal)
}

func requireRefused(t testing.TB, v *Verifier, token, why string) {
	t.Helper()
	_, err := v.Verify(token)
	require.ErrorAs(t, err, new(apierr.Unauthenticated), why)
	require.ErrorContains(t, err, why)
	for part := range strings.SplitSeq(token, ".") {
		require.False(t, len(part) > 8 && strings.Contains(err.Error(), part), "the error quotes the token: %v", err)
	}
}

func encode(v any) string {
	text, _ := json.Marshal(v)
	return base64.RawURLEncoding.EncodeToString(text)
}

func TestOnlyAValidTokenOfTheIssuerIsAccepted(t *testing.T) {
	sso := issuertest.New(t, issuerURL)
	v := withKeys(t, sso.KeySet(), blockOf(sso))
	now := time.Now().Unix()
	requirePrincipal(t, v, sso.Token(nil), "sso:ann")
	requirePrincipal(t, v, sso.Token(changes{"aud": []string{"other", issuertest.Audience}, "nbf": now + 30, "iat": now + 30}), "sso:ann")

	parts := strings.Split(sso.Token(nil), ".")
	_, stranger, err := ed25519.GenerateKey(rand.Reader)
	require.NoError(t, err)
	ownKey := &jose.SignerOptions{EmbedJWK: true, ExtraHeaders: map[jose.HeaderKey]any{"jku": "https://other.invalid/keys"}}
	for _, c := range []struct{ why, token string }{
		{"has expired at", sso.Token(changes{"exp": now - 1})},
		{"has no claim exp", sso.Token(changes{"exp": nil})},
		{"malformed", sso.Token(changes{"exp": "never"})},
		{"valid only from", sso.Token(changes{"nbf": now + 3600})},
		{"which no jwt block", sso.Token(changes{"iss": issuerURL + "/"})},
		{"has no claim iss", sso.Token(changes{"iss": nil, "ISS": issuerURL})},
		{`request one for "logd-test"`, sso.Token(changes{"aud": "logd-test-2"})},
		{`request one for "logd-test"`, sso.Token(changes{"aud": nil})},
		{"exceeds the limit of 16000", sso.Token(changes{"groups": strings.Repeat("x", authtoken.MaxSize)})},
		{"unsigned", encode(changes{"alg": "none"}) + "." + parts[1] + "."},
		{"shared secret", issuertest.Sign(t, jose.SigningKey{Algorithm: jose.HS256, Key: []byte(sso.KeySet())}, nil, sso.Complete(nil))},
		{"signature is wrong", parts[0] + "." + parts[1] + "."},
		{"signature is wrong", parts[0] + "." + encode(sso.Complete(changes{"sub": "bob"})) + "." + parts[2]},
		{"signature is wrong", issuertest.Sign(t, jose.SigningKey{Algorithm: jose.EdDSA, Key: stranger}, ownKey, sso.Complete(nil))},
		{"is encrypted", "a.b.c.d.e"},
		{"send an ID token", "ya29.c.opaque"},
		{`the algorithm "ES256K": make the issuer sign it with one of [RS256`, encode(changes{"alg": "ES256K"}) + "." + parts[1] + "." + parts[2]},
	} {
		requireRefused(t, v, c.token, c.why)
	}
}

func TestEachKindOfKeyVerifiesAndOthersAreSkipped(t *testing.T) {
	sso := issuertest.New(t, issuerURL)
	rsaKey, err := rsa.GenerateKey(rand.Reader, 2048)
	require.NoError(t, err)
	edPublic, edKey, err := ed25519.GenerateKey(rand.Reader)
	require.NoError(t, err)
	_, leaked, err := ed25519.GenerateKey(rand.Reader)
	require.NoError(t, err)
	forEncryption, encryptionKey, err := ed25519.GenerateKey(rand.Reader)
	require.NoError(t, err)
	secret := []byte(rand.Text() + rand.Text())
	set, err := json.Marshal(map[string][]any{"keys": {
		changes{"kty": "of the future"}, jose.JSONWebKey{Key: secret}, jose.JSONWebKey{Key: leaked}, jose.JSONWebKey{Key: forEncryption, Use: "enc"},
		jose.JSONWebKey{Key: rsaKey.Public(), Algorithm: "RS256"}, jose.JSONWebKey{Key: edPublic},
	}})
	require.NoError(t, err)
	v := withKeys(t, "\ufeff"+string(set)+"\r\n", blockOf(sso))
	sign := func(algorithm jose.SignatureAlgorithm, key any) string {
		return issuertest.Sign(t, jose.SigningKey{Algorithm: algorithm, Key: key}, nil, sso.Complete(nil))
	}
	requirePrincipal(t, v, sign(jose.RS256, rsaKey), "sso:ann")
	requirePrincipal(t, v, sign(jose.EdDSA, edKey), "sso:ann")
	requireRefused(t, v, sign(jose.PS256, rsaKey), "signature is wrong")
	requireRefused(t, v, sign(jose.EdDSA, leaked), "signature is wrong")
	requireRefused(t, v, sign(jose.EdDSA, encryptionKey), "signature is wrong")
}

func TestClaimsBecomeAPrincipal(t *testing.T) {
	sso := issuertest.New(t, issuerURL)
	block := func(name, claim string, teams ...string) config.JWT {
		return config.JWT{Name: name, Issuer: issuerURL, Audience: name, Claim: claim, Teams: teams}
	}
	v := withKeys(t, sso.KeySet(), block("k8s", ""), block("sso", "email", "platform", "billing"), block("git", "login"))
	person := func(groups, isVerified any) changes {
		return changes{"aud": "sso", "email": "ann@example.org", "email_verified": isVerified, "groups": groups}
	}
	for want, claims := range map[string]changes{
		"k8s:system:serviceaccount:shop:api": {"aud": "k8s", "sub": "system:serviceaccount:shop:api"},
		"k8s:auth0|Jörg Müller":              {"aud": []string{"git", "k8s"}, "sub": "auth0|Jörg Müller"},
		"sso:billing:ann@example.org":        person("billing", "true"),
		"sso:platform:ann@example.org":       person([]any{7, changes{}, "billing", "platform"}, true),
		"git:ann":                            {"aud": "git", "login": "ann"},
	} {
		requirePrincipal(t, v, sso.Token(claims), want)
	}
	for _, c := range []struct {
		why    string
		claims changes
	}{
		{"none of the teams", person([]string{"Billing", "billing:x", "*"}, true)},
		{"has no claim groups", person(nil, true)},
		{`no text in the claim groups, and its claims are "aud", "email", "email_verified", "exp", "groups.billing"`, person(changes{"billing": true}, true)},
		{"email_verified", person("billing", false)},
		{"email_verified", person("billing", nil)},
		{"email_verified", person("billing", []bool{true})},
		{"no text in the claim sub", changes{"aud": "k8s", "sub": ""}},
		{"no text in the claim login", changes{"aud": "git", "login": 7}},
		{"only the claim sub may have a colon", changes{"aud": "git", "login": "billing:ann"}},
		{"exceeds the limit of 360", changes{"aud": "k8s", "sub": strings.Repeat("x", 361)}},
	} {
		requireRefused(t, v, sso.Token(c.claims), c.why)
	}
	for _, name := range []string{"*", "a*", "ann ", " ann", "ann\nbob", "ann\x00", "a\u200bnn", "ann\u202e", "ann\ufffd", "ann\u00a0"} {
		requireRefused(t, v, sso.Token(changes{"aud": "k8s", "sub": name}), "a name has no *")
	}
}

func TestAnIssuerCannotSignForAnother(t *testing.T) {
	sso := issuertest.New(t, issuerURL)
	partner := issuertest.New(t, "https://partner.example.org")
	v := withKeys(t, sso.KeySet(), blockOf(sso))
	v.issuers = append(v.issuers, withKeys(t, partner.KeySet(), config.JWT{Name: "partner", Issuer: partner.URL, Audience: issuertest.Audience}).issuers...)
	requirePrincipal(t, v, partner.Token(changes{"sub": "sso:ann"}), "partner:sso:ann")
	grant, err := v.Verify(partner.Token(changes{"iss": issuerURL}))
	require.Error(t, err)
	require.Nil(t, grant)
}

// checkAltered fails if a text is accepted although the issuer has not signed its claims.
func checkAltered(t testing.TB, v *Verifier, text string) {
	grant, err := v.Verify(text)
	if err == nil {
		require.Equal(t, "sso:ann", grant.Principal)
		return
	}
	isRefusal := errors.As(err, new(apierr.Unauthenticated))
	require.True(t, isRefusal || apierr.ReasonOf(err) == apierr.ReasonDraining, "%v", err)
}

func TestNoAlteredTokenNamesAnotherPrincipal(t *testing.T) {
	sso := issuertest.New(t, issuerURL)
	v := withKeys(t, sso.KeySet(), blockOf(sso))
	token := sso.Token(nil)
	random := mathrand.New(mathrand.NewPCG(testutil.Seed(t, "SEED", 1), 0))
	for range 1000 {
		altered := []byte(token)
		altered[random.IntN(len(altered))] = token[random.IntN(len(token))]
		checkAltered(t, v, string(altered))
	}
}

func FuzzVerify(f *testing.F) {
	sso := issuertest.New(f, issuerURL)
	v := withKeys(f, sso.KeySet(), blockOf(sso))
	f.Add(sso.Token(nil))
	f.Fuzz(func(t *testing.T, text string) { checkAltered(t, v, text) })
}

func FuzzParseKeys(f *testing.F) {
	f.Add([]byte(issuertest.New(f, issuerURL).KeySet()))
	f.Fuzz(func(t *testing.T, text []byte) {
		keys, err := parseKeys(text)
		require.Equal(t, err != nil, len(keys.usable) == 0)
		for _, k := range keys.usable {
			require.True(t, k.IsPublic())
		}
	})
}
